package etcd

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/witness"
)

// A new, empty cluster replaces a lost one in three steps. An identity tells one etcd cluster from
// every other one, and a host accepts answers only from the cluster whose identity it has stored
// (identity.go).
//
//  1. Candidate.Reserve fixes the identity that the new cluster will get.
//  2. Each host moves to that identity (Witness.MoveTo). No cluster has it yet, so none answers.
//  3. Candidate.Fill writes the hosts' records and the identity in one transaction.
//
// A host reports its records only after step 2, so the new cluster begins with the newest record on
// which any host has acted. A swap with an unknown outcome was either read by a host, which reports
// it, or has had no effect. The new cluster refuses a late swap, because that swap names the old
// identity.

// inheritance is the value of the key <prefix>/inheritance. The new cluster is called the heir,
// because it inherits the records of the lost one.
type inheritance struct {
	// the token of the heir's identity (see identity.go)
	Token string `json:"token"`
	// by VM: the generation of the record that Fill wrote; empty before Fill
	Generations map[string]uint64 `json:"generations,omitempty"`
}

func (a *Witness) inheritanceKey() string { return a.cfg.Prefix + "/inheritance" }

// Candidate is the cluster that answers at the endpoints now, whichever one this host has used.
type Candidate struct {
	ID        string            // its identity; "" = it has none
	Reserved  string            // the identity that it has, or will get, as an heir; "" = none
	VMs       []string          // the VMs of which it has a record
	Inherited map[string]uint64 // by VM: the generation that Fill wrote

	probe    *Witness  // has no identity, so it refuses no cluster
	at       *endpoint // the member to which all requests go
	token    string    // the token in Reserved
	revision int64     // of the key inheritance, as last read; 0 = no key
}

// IsHeir reports whether the cluster was filled with the records of another cluster.
func (c *Candidate) IsHeir() bool { return c.Reserved != "" && c.Reserved == c.ID }

// Close ends the connections.
func (c *Candidate) Close() error { return c.probe.Close() }

// Inspect connects to the cluster to which more than half of the endpoints belong. It changes
// nothing.
func (a *Witness) Inspect(ctx context.Context) (*Candidate, error) {
	return a.inspect(ctx, a.listURLs())
}

func (a *Witness) inspect(ctx context.Context, urls []string) (*Candidate, error) {
	const op = "inspect etcd"
	cfg := a.cfg
	cfg.Kept, cfg.Endpoints = "", urls
	probe, err := connect(ctx, cfg, a.files)
	if err != nil {
		return nil, fmt.Errorf("%s: %w", op, err)
	}
	c := &Candidate{probe: probe}
	if c.at, err = probe.findMajority(ctx); err == nil {
		// Without writes, commit only reads the cluster's state into c.
		err = c.commit(ctx, nil)
	}
	if err != nil {
		return nil, errors.Join(named(op, false, err), c.Close())
	}
	return c, nil
}

// findMajority returns an endpoint of the cluster that has more than half of the endpoints.
func (a *Witness) findMajority(ctx context.Context) (*endpoint, error) {
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	for {
		s := a.survey(ctx)
		// The majority's cluster counts whether it has a token already, or none yet.
		if i := max(s.leading(true), s.nameless()); i >= 0 {
			return a.endpoints[i], nil
		}
		select {
		case <-ctx.Done():
			return nil, a.failure(s.problems(), context.Cause(ctx))
		case <-time.After(hedgeMax):
			// The next survey would only report timeouts.
			if end, _ := ctx.Deadline(); time.Until(end) < hedgeMax {
				return nil, a.failure(s.problems(), nil)
			}
		}
	}
}

// commit carries out writes if the cluster still has no record and the same inheritance. In either
// case it reads the cluster's state again.
func (c *Candidate) commit(ctx context.Context, writes []clientv3.Op) error {
	a := c.probe
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	records := a.cfg.Prefix + "/pairs/"
	reads := []clientv3.Op{
		clientv3.OpGet(a.identityKey()), clientv3.OpGet(a.inheritanceKey()), clientv3.OpGet(records, clientv3.WithPrefix(), clientv3.WithKeysOnly()),
	}
	res, err := c.at.kv.Txn(ctx).If(
		clientv3.Compare(clientv3.CreateRevision(records), "=", 0).WithPrefix(),
		clientv3.Compare(clientv3.ModRevision(a.inheritanceKey()), "=", c.revision),
	).Then(append(writes, reads...)...).Else(reads...).Commit()
	if err != nil {
		e := a.explain(c.at.place.getURL(), err)
		return &e
	}
	if len(res.Responses) < len(reads) {
		return fmt.Errorf("transaction answered with %d parts, not %d", len(res.Responses), len(reads))
	}
	answers := res.Responses[len(res.Responses)-len(reads):]
	*c = Candidate{probe: a, at: c.at}
	if kv := only(answers[0].GetResponseRange()); kv != nil {
		c.ID = identity{string(kv.Value), res.Header.ClusterId}.String()
	}
	if kv := only(answers[1].GetResponseRange()); kv != nil {
		var in inheritance
		if json.Unmarshal(kv.Value, &in) != nil || !tokenForm().MatchString(in.Token) {
			return &CorruptError{Key: a.inheritanceKey(), Why: "it holds no identity"}
		}
		c.token, c.revision, c.Inherited = in.Token, kv.ModRevision, in.Generations
		c.Reserved = identity{in.Token, res.Header.ClusterId}.String()
	}
	for _, kv := range answers[2].GetResponseRange().GetKvs() {
		c.VMs = append(c.VMs, strings.TrimSuffix(strings.TrimPrefix(string(kv.Key), records), "/record"))
	}
	return nil
}

func (c *Candidate) putInheritance(in inheritance) clientv3.Op {
	value, _ := json.Marshal(in) // never fails
	return clientv3.OpPut(c.probe.inheritanceKey(), string(value))
}

// errOccupied is the cause when records have come to a cluster between Inspect and Fill.
var errOccupied = errors.New("it has got ownership records from somewhere else meanwhile")

// Reserve sets Reserved. The first token that reaches the cluster stays, so that a second attempt,
// also one on another host at the same time, moves the hosts to the same identity.
func (c *Candidate) Reserve(ctx context.Context, token string) (err error) {
	if c.Reserved == "" {
		err = c.commit(ctx, []clientv3.Op{c.putInheritance(inheritance{Token: token})})
	}
	if err == nil && c.Reserved == "" {
		err = errOccupied
	}
	return named("reserve an identity in the new etcd", false, err)
}

// Fill writes the records and the reserved identity, all or nothing. It is no error if another
// host has done that first.
func (c *Candidate) Fill(ctx context.Context, records []witness.Record) error {
	const op = "write the ownership records to the new etcd"
	if c.IsHeir() {
		return nil
	}
	in := inheritance{Token: c.token, Generations: map[string]uint64{}}
	var writes []clientv3.Op
	for some := range slices.Chunk(records, maxOps/2) { // etcd limits the operations of each level
		var puts []clientv3.Op
		for _, r := range some {
			value, err := encodeRecord(r, newToken())
			if err = errors.Join(err, checkSwap(witness.Record{}, r)); err != nil {
				return fmt.Errorf("%s: %w", op, err)
			}
			puts = append(puts, clientv3.OpPut(c.probe.recordKey(r.VM), string(value)))
			in.Generations[r.VM] = r.Generation
		}
		writes = append(writes, clientv3.OpTxn(nil, puts, nil))
	}
	err := c.commit(ctx, append(writes, c.putInheritance(in), clientv3.OpPut(c.probe.identityKey(), c.token)))
	if err == nil && !c.IsHeir() {
		err = errOccupied
	}
	return named(op, false, err)
}

// MoveTo gives the present cluster up for good, and uses the one with that identity. Once it has
// returned, no answer of the former cluster reaches a caller, so Seen is complete.
func (a *Witness) MoveTo(id string) error {
	next, err := parseIdentity(id)
	if err != nil {
		return err
	}
	a.keeping.Lock()
	defer a.keeping.Unlock()
	if err := a.cfg.Kept.Write(id); err != nil {
		return err
	}
	a.keeps.Store(true)
	a.mu.Lock()
	defer a.mu.Unlock()
	a.identity = next
	a.number.Store(next.cluster)
	return nil
}

// Seen returns the newest record of each VM that etcd has shown since Open.
func (a *Witness) Seen() (records []witness.Record) {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, s := range a.seen {
		if s.record.Exists() {
			records = append(records, s.record)
		}
	}
	return records
}
