package etcd

import (
	"context"
	"errors"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/witness"
	"colod/internal/test/must"
)

// In each case a host sends a swap from what it remembers, so only etcd's comparison can refuse it.
func TestEtcdComparesEachSwap(t *testing.T) {
	c := newCluster(t, 1)
	a, b := c.open(t), c.open(t)
	ctx := within(t, longEnough)
	lost := func(what string, prev, next, holder witness.Record) {
		t.Helper()
		if got, err := a.Swap(ctx, prev, next); !errors.Is(err, witness.ErrLost) || got != holder {
			t.Fatalf("%s: %v, %v", what, got, err)
		}
		holds(t, b, holder)
	}
	_, err := a.Get(ctx, "p")
	must.OK(t, err)
	first := won(t, b, witness.Record{}, record("p", 1, "b", ""))
	lost("two first records", witness.Record{}, record("p", 1, "a", ""), first)

	second := won(t, b, first, record("p", 2, "b", "a"))
	lost("the same record by another writer", first, second, second)

	// A restored etcd gives its revisions out again.
	before, _ := a.newest("p")
	before.record = record("p", 2, "a", "b")
	before.raw, err = encodeRecord(before.record, "writer")
	must.OK(t, errors.Join(err, a.note(a.settled(), "p", before)))
	lost("another record of the same revision", before.record, record("p", 3, "a", ""), second)

	for _, c := range []struct{ prev, next, want string }{{"", "1", "1"}, {"", "2", "1"}, {"1", "3", "3"}, {"1", "4", "3"}} {
		if now, err := a.SwapSite(ctx, []byte(c.prev), []byte(c.next)); err != nil || string(now) != c.want {
			t.Errorf("the site, %+v: %q, %v", c, now, err)
		}
	}
}

// watchedKV notes transactions that a member may answer from its own copy.
type watchedKV struct {
	clientv3.KV
	reads, local *atomic.Int32
}

type watchedTxn struct {
	clientv3.Txn
	kv watchedKV
}

func (w watchedKV) Txn(ctx context.Context) clientv3.Txn { return watchedTxn{w.KV.Txn(ctx), w} }

func (w watchedTxn) Then(ops ...clientv3.Op) clientv3.Txn {
	if w.kv.reads.Add(1); slices.ContainsFunc(ops, clientv3.Op.IsSerializable) {
		w.kv.local.Add(1)
	}
	return w.Txn.Then(ops...)
}

func TestRecordIsReadFromTheQuorum(t *testing.T) {
	a := newCluster(t, 1).open(t)
	r := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	w := watchedKV{a.endpoints[0].kv, new(atomic.Int32), new(atomic.Int32)}
	a.endpoints[0].kv = w
	if holds(t, a, r); w.reads.Load() == 0 || w.local.Load() > 0 {
		t.Errorf("%d of %d reads are not linearizable", w.local.Load(), w.reads.Load())
	}
}

func TestOnlyAnEmptyClusterIsFilled(t *testing.T) {
	a := newCluster(t, 1).open(t)
	ctx := within(t, time.Minute)
	heir, err := a.Inspect(ctx)
	must.OK(t, err)
	defer heir.Close()
	must.OK(t, heir.Reserve(ctx, "heir"))
	r := won(t, a, witness.Record{}, record("p", 1, "a", ""))
	if err := heir.Fill(ctx, []witness.Record{record("p", 7, "b", "")}); !errors.Is(err, errOccupied) {
		t.Fatalf("a cluster that is in use is filled: %v", err)
	}
	holds(t, a, r)
}

func TestHalfOfTheEndpointsDoNotDecide(t *testing.T) {
	one, other := identity{"one", 1}, identity{"other", 2}
	for _, ids := range [][]identity{{one, other}, {one, other, one}} {
		n := len(ids)
		s := &survey{ids: ids, errs: make([]error, n), members: make([][]string, n), urls: make([]string, n)}
		if id, ok := s.decided(); ok != (n == 3) {
			t.Errorf("of %v, %v is chosen: %v", ids, id, ok)
		}
	}
}
