package etcd

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/witness"
)

// This file checks whether etcd could decide a takeover now, without changing anything. A takeover
// needs a swap, the compare-and-swap of the VM's ownership record (swap.go). A cure is the advice
// to the operator that goes with an error.

// Ready asks for a swap of each VM's record under a condition that is never true. etcd treats it as
// any other write: a majority puts it into its logs, and rights, alarms and quota are checked. Then
// nothing is changed, so the database does not grow.
func (a *Witness) Ready(ctx context.Context, vms ...string) error {
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	if len(vms) == 0 {
		return a.notReady(a.tryWrite(ctx, map[string]string{a.cfg.Prefix + "/probe": ""}))
	}
	for some := range slices.Chunk(vms, maxOps) {
		keys := map[string]string{}
		for _, vm := range some {
			if err := checkName("pair", vm); err != nil {
				return err
			}
			keys[a.recordKey(vm)] = vm
		}
		if err := a.tryWrite(ctx, keys); err != nil {
			return a.notReady(err)
		}
	}
	return nil
}

// tryWrite goes through all steps of a write to the keys, but changes nothing. The map leads from
// each key to its VM, or to "". tryWrite also checks that the VMs' records are valid, and not older
// than those seen before.
func (a *Witness) tryWrite(ctx context.Context, vms map[string]string) error {
	// pin returns the identity of this host's cluster, and chooses that cluster at the first
	// contact.
	identity, err := a.pin(ctx)
	if err != nil {
		return err
	}
	never := clientv3.Compare(clientv3.ModRevision(a.identityKey()), "=", -1)
	puts, gets := []clientv3.Op{}, []clientv3.Op{clientv3.OpGet(a.identityKey())}
	before := map[string]witness.Record{}
	for key, vm := range vms {
		puts, gets = append(puts, clientv3.OpPut(key, "")), append(gets, clientv3.OpGet(key))
		known, _ := a.newest(vm)
		before[vm] = known.record
	}
	inEtcd, _, err := ask(ctx, a, func(ctx context.Context, e *endpoint) (map[string]state, error) {
		res, err := e.kv.Txn(ctx).If(never).Then(puts...).Else(gets...).Commit()
		if err != nil {
			return nil, err
		}
		if len(res.Responses) != len(gets) {
			return nil, fmt.Errorf("transaction answered with %d parts, not %d", len(res.Responses), len(gets))
		}
		if err := sameIdentity(identity, only(res.Responses[0].GetResponseRange())); err != nil {
			return nil, err
		}
		inEtcd := map[string]state{}
		for _, r := range res.Responses[1:] {
			kv := only(r.GetResponseRange())
			if kv == nil || vms[string(kv.Key)] == "" {
				continue
			}
			vm := vms[string(kv.Key)]
			if inEtcd[vm], err = stateOf(kv, string(kv.Key), vm); err != nil {
				return nil, err
			}
		}
		return inEtcd, nil
	})
	if err != nil {
		return err
	}
	for vm, known := range before {
		if s := inEtcd[vm]; vm != "" && s.record.Generation < known.Generation {
			err = errors.Join(err, &WentBackError{VM: vm, Seen: known, Now: s.record})
		}
	}
	return err
}

// notReady turns an error of Ready into a witness.NotReadyError, if a fix is known. Refused stays
// set if etcd has answered with a refusal, and is cleared if answers are missing.
func (a *Witness) notReady(err error) error {
	n := &witness.NotReadyError{Err: err, Refused: true}
	var e *Error
	switch {
	case err == nil:
		return nil
	case errors.Is(err, rpctypes.ErrNoSpace):
		n.Problem, n.Cure = "etcd's database is full", "run etcdctl compact, etcdctl defrag and then etcdctl alarm disarm"
	case errors.Is(err, rpctypes.ErrCorrupt):
		n.Problem, n.Cure = "etcd found that the data of a member are damaged", "replace the member that etcdctl alarm list names, then run etcdctl alarm disarm"
	case errors.Is(err, rpctypes.ErrPermissionDenied), errors.Is(err, rpctypes.ErrUserEmpty):
		n.Problem, n.Cure = "etcd refuses the writes of this host", a.grant()
	case !errors.As(err, &e) || len(e.Endpoints) == 0:
		return err // the error says what to do, or that the Witness was closed
	case errors.As(err, new(*OtherClusterError)):
		n.Problem, n.Cure = "this is not the etcd cluster that this host has used", e.cures()
	case errors.As(err, new(*FewError)):
		n.Refused = false
		n.Problem, n.Cure = "it is not known which etcd cluster is the witness", e.cures()
	default:
		n.Refused = false
		n.Problem, n.Cure = "etcd does not answer", e.cures()
	}
	return n
}

// cures says what to do about each endpoint. Those with the same trouble are named together.
func (e *Error) cures() string {
	var cures []string
	endpointsByCure := map[string][]string{}
	for _, ep := range e.Endpoints {
		cure := ep.Cure
		if cure == "" {
			cure = tidy(ep.Cause)
		}
		if endpointsByCure[cure] == nil {
			cures = append(cures, cure)
		}
		endpointsByCure[cure] = append(endpointsByCure[cure], ep.Endpoint)
	}
	for i, cure := range cures {
		cures[i] = strings.Join(endpointsByCure[cure], " and ") + ": " + cure
	}
	return strings.Join(cures, "; ")
}
