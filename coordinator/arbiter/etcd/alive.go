package etcd

import (
	"context"
	"maps"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/registry"
)

// A node's sign of life is a small key with a lease. Renewing a lease writes nothing into the database, and the key goes by
// itself some time after the node. It serves the registry alone: no right to speak depends on it.

// aliveFor is how long after its last sign of life a node is taken to be alive.
const aliveFor = 30 * time.Second

func (a *Arbiter) aliveKey(node string) string { return a.cfg.Prefix + "/alive/" + node }

// own is what was written of a node from here.
type own struct {
	lease     int64 // of the sign of life; 0 = none
	node      registry.Node
	views     map[string]registry.View // by pair
	revisions map[string]int64         // of the keys of node and views
}

// own needs a.register.
func (a *Arbiter) own(node string) *own {
	o := a.owns[node]
	if o == nil {
		o = &own{views: map[string]registry.View{}, revisions: map[string]int64{}}
		a.owns[node] = o
	}
	return o
}

// tellAlive renews the node's sign of life. It also looks for entries that are no longer as they were written from here, such
// as after colod nodes forget, and forgets their revisions, so that they are written again.
func (a *Arbiter) tellAlive(ctx context.Context, node string, o *own) error {
	type found struct {
		alive     bool
		revisions map[string]int64
	}
	now, _, err := ask(ctx, a, func(ctx context.Context, e *endpoint) (f found, err error) {
		// With its value: etcd 3.7 leaves the lease out of a key without.
		res, err := e.kv.Txn(ctx).Then(clientv3.OpGet(a.aliveKey(node)), clientv3.OpGet(a.nodeKey(node), clientv3.WithKeysOnly()),
			clientv3.OpGet(a.viewKey(node, ""), clientv3.WithPrefix(), clientv3.WithKeysOnly())).Commit()
		if err != nil {
			return f, err
		}
		f.revisions = map[string]int64{}
		for _, r := range res.Responses {
			for _, kv := range r.GetResponseRange().GetKvs() {
				f.revisions[string(kv.Key)] = kv.ModRevision
				if string(kv.Key) == a.aliveKey(node) && kv.Lease != 0 && kv.Lease == o.lease {
					f.alive, err = renew(ctx, e, kv.Lease)
				}
			}
		}
		return f, err
	})
	if err != nil {
		return err
	}
	maps.DeleteFunc(o.revisions, func(key string, revision int64) bool { return now.revisions[key] != revision })
	if now.alive {
		return nil
	}
	lease, _, err := ask(ctx, a, func(ctx context.Context, e *endpoint) (int64, error) {
		res, err := pb.NewLeaseClient(e.client.ActiveConnection()).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(aliveFor / time.Second)})
		return res.GetID(), err
	})
	if err != nil {
		return err
	}
	since := time.Now().UTC().Format(time.RFC3339)
	if _, err := a.change(ctx, "report that host "+node+" is alive", clientv3.OpPut(a.aliveKey(node), since, clientv3.WithLease(clientv3.LeaseID(lease)))); err != nil {
		return err
	}
	o.lease = lease
	return nil
}

// renew reports whether the lease was still there.
func renew(ctx context.Context, e *endpoint, lease int64) (bool, error) {
	ctx, cancel := context.WithCancel(ctx) // ends the stream
	defer cancel()
	stream, err := pb.NewLeaseClient(e.client.ActiveConnection()).LeaseKeepAlive(ctx)
	if err == nil {
		err = stream.Send(&pb.LeaseKeepAliveRequest{ID: lease})
	}
	if err != nil {
		return false, err
	}
	res, err := stream.Recv()
	return res.GetTTL() > 0, err
}

// seenAlive takes the signs of life that there are, and returns when each node was last seen alive from here.
func (a *Arbiter) seenAlive(kvs []*mvccpb.KeyValue) map[string]time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, kv := range kvs {
		a.alive[strings.TrimPrefix(string(kv.Key), a.aliveKey(""))] = time.Now()
	}
	return maps.Clone(a.alive)
}

// lastSeen is when a node was last known to be alive, of what it says itself and what was seen from here. A clock that is ahead of
// this one makes no dead node alive.
func lastSeen(told, seen time.Time) time.Time {
	if seen.After(told) || !seen.IsZero() && told.After(time.Now()) {
		return seen
	}
	return told
}
