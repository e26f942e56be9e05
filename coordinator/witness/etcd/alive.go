package etcd

import (
	"context"
	"maps"
	"strings"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/witness/registry"
)

// Each host shows that it is alive by a small key with an etcd lease. Renewing a lease writes
// nothing into the database, and the key expires some time after the host has died. This sign of
// life serves only the registry: no host's right to be the primary depends on it. The registry has
// the entries that the hosts publish about themselves and their VMs (registry.go). ask sends a
// request to the members of etcd until one answers (hedge.go).

// aliveFor is how long after its last sign of life a host is taken to be alive.
const aliveFor = 30 * time.Second

func (a *Witness) aliveKey(host string) string { return a.cfg.Prefix + "/alive/" + host }

// own is what this Witness has written to the registry for one host: the host's entry, and its
// views. A view is what the host reports of one VM. An entry that has not changed is not written
// again.
type own struct {
	lease int64                    // ID of the sign of life's lease; 0 = none
	host  registry.Node            // the host's entry
	views map[string]registry.View // by VM
	// by key: the revision at which the entry or view was written; a missing key must be written
	revisions map[string]int64
}

// own returns what was written for a host, and creates the entry if needed. The caller holds
// a.register.
func (a *Witness) own(host string) *own {
	o := a.owns[host]
	if o == nil {
		o = &own{views: map[string]registry.View{}, revisions: map[string]int64{}}
		a.owns[host] = o
	}
	return o
}

// renewSignOfLife renews the host's sign of life. It also looks for entries that are no longer as
// they were written from here, such as after colod host remove, and forgets their revisions, so
// that they are written again.
func (a *Witness) renewSignOfLife(ctx context.Context, host string, o *own) error {
	type found struct {
		alive     bool // the sign of life still had o.lease, which is renewed now
		revisions map[string]int64
	}
	inEtcd, _, err := ask(ctx, a, func(ctx context.Context, e *endpoint) (f found, err error) {
		// The sign of life is read with its value, because etcd 3.7 omits the lease if only keys
		// are asked for.
		res, err := e.kv.Txn(ctx).Then(clientv3.OpGet(a.aliveKey(host)), clientv3.OpGet(a.hostKey(host), clientv3.WithKeysOnly()),
			clientv3.OpGet(a.viewKey(host, ""), clientv3.WithPrefix(), clientv3.WithKeysOnly())).Commit()
		if err != nil {
			return f, err
		}
		f.revisions = map[string]int64{}
		for _, r := range res.Responses {
			for _, kv := range r.GetResponseRange().GetKvs() {
				f.revisions[string(kv.Key)] = kv.ModRevision
				if string(kv.Key) == a.aliveKey(host) && kv.Lease != 0 && kv.Lease == o.lease {
					f.alive, err = renew(ctx, e, kv.Lease)
				}
			}
		}
		return f, err
	})
	if err != nil {
		return err
	}
	maps.DeleteFunc(o.revisions, func(key string, revision int64) bool { return inEtcd.revisions[key] != revision })
	if inEtcd.alive {
		return nil
	}
	// The host has no sign of life yet, or its lease has expired: make both.
	lease, _, err := ask(ctx, a, func(ctx context.Context, e *endpoint) (int64, error) {
		res, err := pb.NewLeaseClient(e.client.ActiveConnection()).LeaseGrant(ctx, &pb.LeaseGrantRequest{TTL: int64(aliveFor / time.Second)})
		return res.GetID(), err
	})
	if err != nil {
		return err
	}
	since := time.Now().UTC().Format(time.RFC3339)
	if _, err := a.change(ctx, "report that host "+host+" is alive", clientv3.OpPut(a.aliveKey(host), since, clientv3.WithLease(clientv3.LeaseID(lease)))); err != nil {
		return err
	}
	o.lease = lease
	return nil
}

// renew extends a lease, and reports whether the lease still existed.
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

// seenAlive notes the signs of life in kvs, and returns when this Witness last saw each host alive.
func (a *Witness) seenAlive(kvs []*mvccpb.KeyValue) map[string]time.Time {
	a.mu.Lock()
	defer a.mu.Unlock()
	for _, kv := range kvs {
		a.alive[strings.TrimPrefix(string(kv.Key), a.aliveKey(""))] = time.Now()
	}
	return maps.Clone(a.alive)
}

// lastSeen returns when a host was last known to be alive. reported is the time in the host's own
// entry, and seen is when its sign of life was last seen from here. A time in the future does not
// count if the host was seen, so a clock that is ahead does not make a dead host look alive.
func lastSeen(reported, seen time.Time) time.Time {
	if seen.After(reported) || !seen.IsZero() && reported.After(time.Now()) {
		return seen
	}
	return reported
}
