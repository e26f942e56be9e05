package coordinator

import (
	"context"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/health"
	"colod/coordinator/health/notify"
	"colod/coordinator/health/timeline"
	"colod/coordinator/pair"
	"colod/coordinator/trial"
	"colod/coordinator/witness/registry"
)

// This file connects the daemon to package notify, which sends mail and other messages to
// administrators. It gives that package the condition of each VM.

// openNotify starts sending messages about the VMs, if the configuration names a recipient.
func (n *Node) openNotify() {
	var board noticeBoard
	notifier := notify.Start(notify.Options{
		Config: &n.roster.Applied().Notify, Node: n.cfg.Node, StateDir: n.cfg.StateDir, Log: n.log, Look: func() []notify.Guest { return n.lookAtGuests(&board) },
		Snapshot: n.server.LastSnapshot, IsTrial: trial.Is, Judge: func() []api.PairStatus { return n.server.Judge().Pairs },
	})
	n.notifier.Store(notifier)
	for way, check := range notifier.Problems() {
		n.unwatch = append(n.unwatch, n.sup.Check(supervise.PartNotify+"/"+way, time.Second, 5*time.Second, 1, check))
	}
}

// closeNotify stops sending messages. Unsent messages are kept for the next openNotify.
func (n *Node) closeNotify() {
	for _, end := range n.unwatch {
		end()
	}
	n.unwatch = nil
	n.notifier.Swap(nil).Close()
}

// TestNotify sends a test message.
func (n *Node) TestNotify(ctx context.Context) ([]api.NotifyTry, error) {
	return n.notifier.Load().Test(ctx)
}

// noticeBoard caches what lookAtGuests has last read from the registry and the timeline.
type noticeBoard struct {
	asked  time.Time // when pairs was read from the registry
	pairs  []registry.Pair
	digest string                      // of the timeline from which events was made
	events map[string][]timeline.Entry // that this host has written, by VM
}

// aliveFor is how long a host counts as alive after its last entry in the registry.
const aliveFor = 3 * registryEvery

// lookAtGuests returns the condition of each VM as this host sees it, for package notify.
func (n *Node) lookAtGuests(board *noticeBoard) []notify.Guest {
	var all []notify.Guest
	if book := n.timeline.book; book.Digest() != board.digest {
		list := book.All()
		board.digest, board.events = list.Digest, map[string][]timeline.Entry{}
		for _, e := range timeline.Complete(list.Entries) {
			if e.Host == n.cfg.Node {
				board.events[e.VM] = append(board.events[e.VM], e)
			}
		}
	}
	status := n.Status()
	for _, st := range status.Pairs {
		if trial.Is(st.Pair) || st.Problem != "" {
			continue
		}
		g := health.DescribeGuest(time.Now(), &st, status.Supervision, n.seenByOthers(st.Pair))
		if r := n.Registry(); g.Ours && g.Condition == notify.NotServed && r != nil {
			// The VM may run on a host that has no connection to this host, so ask the registry.
			if time.Since(board.asked) > registryEvery {
				ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Arbiter.Limit())
				// Without an answer, this host knows of no other host that runs the VM.
				board.pairs, _ = r.Pairs(ctx)
				board.asked = time.Now()
				cancel()
			}
			var views []registry.View
			for _, p := range board.pairs {
				for _, v := range p.Views {
					if p.Name == st.Pair && v.Node != n.cfg.Node && time.Since(v.Updated) < aliveFor {
						views = append(views, v)
					}
				}
			}
			g = health.DescribeGuest(time.Now(), &st, status.Supervision, append(views, n.seenByOthers(st.Pair)...))
		}
		g.Events = board.events[st.Pair]
		all = append(all, g)
	}
	return all
}

// pausedByDisk returns why a disk has paused the VM, or "". The pair machine cannot tell such a
// pause from an operator's. Only the primary counts, because a secondary's host may still show the
// fault of a QEMU that has ended.
func pausedByDisk(st *api.PairStatus) string {
	// Fault.Stopped is set if the fault of a disk has paused the VM.
	if d := st.Disks; d != nil && d.Fault != nil && d.Fault.Stopped != "" && st.VM != nil && st.Role == pair.Speaker.String() {
		return d.Fault.Text + "; " + d.Fault.Stopped
	}
	return ""
}

// seenByOthers returns what the connected hosts have reported about a VM.
func (n *Node) seenByOthers(name string) (views []registry.View) {
	n.mu.RLock()
	defer n.mu.RUnlock()
	for _, o := range n.others {
		for _, v := range o.views {
			if o.up && v.Pair == name {
				views = append(views, v)
			}
		}
	}
	return views
}
