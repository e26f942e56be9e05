package etcd

import (
	"context"
	"errors"
	"fmt"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	"go.etcd.io/etcd/api/v3/v3rpc/rpctypes"
	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/witness"
)

// This file reads and swaps ownership records. The safety of a takeover rests on the transaction in
// put. A swap replaces a VM's record only if it still is the expected one. A state is a record with
// its revision in etcd (etcd.go). The identity tells this host's cluster from every other one
// (identity.go).

// Get reads the record of a VM.
func (a *Witness) Get(ctx context.Context, vm string) (witness.Record, error) {
	s, err := a.get(ctx, vm)
	return s.record, named("read record of VM "+vm, false, err)
}

// Swap replaces the record of a VM. See the package's comment for what happens to a swap whose
// answer is lost.
func (a *Witness) Swap(ctx context.Context, prev, next witness.Record) (witness.Record, error) {
	op := "swap record of VM " + next.VM
	if err := checkSwap(prev, next); err != nil {
		return witness.Record{}, fmt.Errorf("%s: %w", op, err)
	}
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	// base is the last known state of the key. A swap that follows a read or a swap needs no
	// further read.
	base, ok := a.newest(next.VM)
	if !ok || base.record != prev {
		var err error
		if base, err = a.get(ctx, next.VM); err != nil {
			return witness.Record{}, named(op, false, err)
		}
	}
	unknown := false
	for {
		if base.record != prev {
			return base.record, witness.ErrLost
		}
		// The token is stored with the record. If etcd has it afterwards, this swap has won.
		writer := newToken()
		value, err := encodeRecord(next, writer)
		if err != nil {
			return witness.Record{}, fmt.Errorf("%s: %w", op, err)
		}
		now, left, err := a.put(ctx, base, value, next.VM)
		unknown = unknown || left
		switch {
		case err != nil:
			return witness.Record{}, named(op, unknown, err)
		case now.writer == writer:
			return next, nil
		}
		// The key has another revision than base, so this swap is not applied, nor will it ever be:
		// revisions only grow. If the key still holds prev, somebody has written it again by hand,
		// or has changed only an unknown field, and the loop tries again.
		base, unknown = now, false
	}
}

// put asks etcd to write value if the key is still as in base. It returns what the key holds
// afterwards. left reports whether a write without a good answer may have been, or may still be,
// carried out.
func (a *Witness) put(ctx context.Context, base state, value []byte, vm string) (now state, left bool, err error) {
	// pin returns the identity of this host's cluster. The write must reach no other cluster.
	identity, err := a.pin(ctx)
	if err != nil {
		return state{}, false, err
	}
	key := a.recordKey(vm)
	conditions := []clientv3.Cmp{
		clientv3.Compare(clientv3.Value(a.identityKey()), "=", identity.token),
		clientv3.Compare(clientv3.ModRevision(key), "=", base.revision),
	}
	if base.revision != 0 {
		// Revisions start again where a backup of etcd is restored.
		conditions = append(conditions, clientv3.Compare(clientv3.Value(key), "=", string(base.raw)))
	}
	// ask (hedge.go) may send the transaction to several members, and the first answer counts.
	now, left, err = ask(ctx, a, func(ctx context.Context, e *endpoint) (state, error) {
		res, err := e.kv.Txn(ctx).If(conditions...).
			Then(clientv3.OpPut(key, string(value))).
			Else(clientv3.OpGet(a.identityKey()), clientv3.OpGet(key)).Commit()
		if errors.Is(err, rpctypes.ErrNoSpace) {
			return afterNoSpace(ctx, e, key, vm, base, err)
		}
		if err != nil {
			return state{}, err
		}
		if res.Succeeded {
			kv := &mvccpb.KeyValue{Key: []byte(key), Value: value, ModRevision: res.Header.Revision}
			return stateOf(kv, key, vm)
		}
		if len(res.Responses) != 2 {
			return state{}, fmt.Errorf("transaction answered with %d parts, not 2", len(res.Responses))
		}
		if err := sameIdentity(identity, only(res.Responses[0].GetResponseRange())); err != nil {
			return state{}, err
		}
		return stateOf(only(res.Responses[1].GetResponseRange()), key, vm)
	})
	if err == nil {
		err = a.note(identity, vm, now)
		// note fails if this host has moved to a new cluster meanwhile (replace.go).
		// Another host may have read the write in the former cluster, and then the new cluster
		// inherits it.
		left = left || err != nil
	}
	return now, left, err
}

// afterNoSpace finds out what became of a write that etcd answered with "no space": etcd carries
// out the write that crosses its quota, and refuses those that follow. The write is over when that
// answer comes, so a read decides.
func afterNoSpace(ctx context.Context, e *endpoint, key, vm string, base state, cause error) (state, error) {
	res, err := e.kv.Get(ctx, key)
	if err != nil {
		return state{}, cause
	}
	var kv *mvccpb.KeyValue
	if len(res.Kvs) == 1 {
		kv = res.Kvs[0]
	}
	if kv.GetModRevision() == base.revision {
		return state{}, notDoneError{cause}
	}
	return stateOf(kv, key, vm)
}

// get reads the key of a VM.
func (a *Witness) get(ctx context.Context, vm string) (state, error) {
	if err := checkName("pair", vm); err != nil {
		return state{}, err
	}
	ctx, cancel := a.bounded(ctx)
	defer cancel()
	identity, err := a.pin(ctx)
	if err != nil {
		return state{}, err
	}
	key := a.recordKey(vm)
	s, _, err := ask(ctx, a, func(ctx context.Context, e *endpoint) (state, error) {
		// A transaction, so that both keys are of one cluster and one moment. Its reads are
		// linearizable.
		res, err := e.kv.Txn(ctx).Then(clientv3.OpGet(a.identityKey()), clientv3.OpGet(key)).Commit()
		if err != nil {
			return state{}, err
		}
		if len(res.Responses) != 2 {
			return state{}, fmt.Errorf("transaction answered with %d parts, not 2", len(res.Responses))
		}
		if err := sameIdentity(identity, only(res.Responses[0].GetResponseRange())); err != nil {
			return state{}, err
		}
		return stateOf(only(res.Responses[1].GetResponseRange()), key, vm)
	})
	if err == nil {
		err = a.note(identity, vm, s)
	}
	if err != nil {
		return state{}, err
	}
	return s, nil
}

// only returns the key-value in the answer to a read of one key; nil if the key does not exist.
func only(r *pb.RangeResponse) *mvccpb.KeyValue {
	if r == nil || len(r.Kvs) == 0 {
		return nil
	}
	return r.Kvs[0]
}

// stateOf decodes what etcd holds under a VM's key. kv is nil if the key does not exist.
func stateOf(kv *mvccpb.KeyValue, key, vm string) (state, error) {
	if kv == nil {
		return state{}, nil
	}
	st, why := decodeRecord(kv.Value, vm)
	if why != "" {
		return state{}, &CorruptError{Key: key, Why: why}
	}
	return state{record: st.Record, raw: kv.Value, revision: kv.ModRevision, writer: st.Writer}, nil
}

// newest is the newest state of a VM's key that was seen.
func (a *Witness) newest(vm string) (state, bool) {
	a.mu.Lock()
	defer a.mu.Unlock()
	s, ok := a.seen[vm]
	return s, ok
}

// note remembers s if it is the newest state of the VM's key. An older state is a late answer, or
// comes from an etcd that was restored from a backup. The pair machine decides which. note refuses
// the late answer of a cluster that was given up, because the new cluster has not inherited that
// state.
func (a *Witness) note(from identity, vm string, s state) error {
	a.mu.Lock()
	defer a.mu.Unlock()
	if from != a.identity {
		return &OtherClusterError{Want: a.identity.token, Have: from.token}
	}
	if known, ok := a.seen[vm]; !ok || s.record.Generation >= known.record.Generation {
		a.seen[vm] = s
	}
	return nil
}

// named adds the name of the operation to an error of ask, and whether its outcome is unknown.
func named(op string, unknown bool, err error) error {
	var e *Error
	switch {
	case err == nil:
		return nil
	case errors.As(err, &e):
		e.Op, e.Unknown = op, unknown
		return e
	case unknown:
		return fmt.Errorf("%s: %w: %w", op, witness.ErrUnknown, err)
	}
	return fmt.Errorf("%s: %w", op, err)
}
