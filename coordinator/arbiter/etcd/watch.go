package etcd

import (
	"context"
	"time"

	pb "go.etcd.io/etcd/api/v3/etcdserverpb"
	"go.etcd.io/etcd/api/v3/mvccpb"
	clientv3 "go.etcd.io/etcd/client/v3"

	"colod/coordinator/arbiter"
)

// watchPause is the wait before a watch that ended is begun at the next endpoint.
const watchPause = 200 * time.Millisecond

// Watch reports changes of a VM's record until ctx ends or the Arbiter is closed, and then closes
// the channel. A report is only a hint: it may be late, and of several changes only the last may be
// reported. Nothing may depend on it except how soon a record is read.
func (a *Arbiter) Watch(ctx context.Context, pair string) (<-chan arbiter.Record, error) {
	if err := checkName("pair", pair); err != nil {
		return nil, err
	}
	if !a.begin() {
		return nil, errClosed
	}
	ctx, cancel := context.WithCancel(ctx)
	stop := context.AfterFunc(a.ctx, cancel)
	out := make(chan arbiter.Record, 1)
	go func() {
		defer a.work.Done()
		defer close(out)
		defer cancel()
		defer stop()
		w := &watch{a: a, pair: pair, out: out}
		for n := int(a.preferred.Load()); ctx.Err() == nil; n++ {
			w.follow(ctx, a.endpoints[n%len(a.endpoints)])
			select {
			case <-ctx.Done():
			case <-time.After(watchPause):
			}
		}
	}()
	return out, nil
}

// watch is one watch, over all the streams that it lives through.
type watch struct {
	a    *Arbiter
	pair string
	out  chan arbiter.Record
	last arbiter.Record // the newest record that was offered
}

// follow watches at one endpoint until its stream ends. It uses etcd's stream directly, and not
// clientv3's watcher, which would wait for this endpoint to come back and report nothing meanwhile.
func (w *watch) follow(ctx context.Context, e *endpoint) {
	// A member that is cut off from the majority would see no changes, so it must end the stream.
	ctx, cancel := context.WithCancel(clientv3.WithRequireLeader(ctx))
	defer cancel()
	e.wake()
	// A frozen member does not answer at all, so the creation of the watch has a timeout. After the
	// creation, the connection's keepalive detects such a member.
	creationTimer := time.AfterFunc(w.a.cfg.Attempt, cancel)
	defer creationTimer.Stop()
	stream, err := pb.NewWatchClient(e.client.ActiveConnection()).Watch(ctx)
	if err != nil {
		return
	}
	create := &pb.WatchCreateRequest{Key: []byte(w.a.recordKey(w.pair))}
	if stream.Send(&pb.WatchRequest{RequestUnion: &pb.WatchRequest_CreateRequest{CreateRequest: create}}) != nil {
		return
	}
	for {
		res, err := stream.Recv()
		if err != nil || res.Canceled {
			return
		}
		wasCreatedLate := !creationTimer.Stop() && res.Created
		if wasCreatedLate || w.a.number.check(res.Header) != nil {
			return
		}
		if res.Created {
			// The record may have changed between two streams.
			if r, err := w.a.Get(ctx, w.pair); err == nil && r.Exists() {
				w.offerRecord(r)
			}
		}
		for _, ev := range res.Events {
			if st, why := decodeRecord(ev.Kv.Value, w.pair); ev.Type == mvccpb.Event_PUT && why == "" {
				w.offerRecord(st.Record)
			}
		}
	}
}

// offerRecord puts r into the channel if r is newer than the last record, and drops a record that
// nobody has taken.
func (w *watch) offerRecord(r arbiter.Record) {
	if r.Generation <= w.last.Generation {
		return
	}
	w.last = r
	for {
		select {
		case w.out <- r:
			return
		default:
		}
		select {
		case <-w.out:
		default:
		}
	}
}
