package coordinator

import (
	"context"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/notify"
	"colod/coordinator/pair"
	"colod/coordinator/registry"
	"colod/coordinator/supervise"
	"colod/coordinator/trial"
	"colod/internal/site/health"
	"colod/internal/site/health/timeline"
)

// openNotify begins to send messages about the guests, if somebody is to get them.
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

// closeNotify ends the sending. Messages that wait are kept for the next openNotify.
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

// noticeBoard is what the registry and the timeline said last.
type noticeBoard struct {
	asked  time.Time
	pairs  []registry.Pair
	digest string
	events map[string][]timeline.Entry // that this node has written, by VM
}

// aliveFor is how long a node counts as alive after its last entry.
const aliveFor = 3 * registryEvery

// lookAtGuests is what this node sees of its guests, for messages to people.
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
			// A node that has no connection to this one may serve the guest.
			if time.Since(board.asked) > registryEvery {
				ctx, cancel := context.WithTimeout(n.ctx, n.cfg.Arbiter.Limit())
				board.pairs, _ = r.Pairs(ctx) // without an answer, this node knows of nobody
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

// pausedByDisk says why a disk has paused the guest, or "". The pair's machine takes that for an
// operator's pause. A secondary's node may still have the fault of a VM that has ended.
func pausedByDisk(st *api.PairStatus) string {
	if d := st.Disks; d != nil && d.Fault != nil && d.Fault.Stopped != "" && st.VM != nil && st.Role == pair.Speaker.String() {
		return d.Fault.Text + "; " + d.Fault.Stopped
	}
	return ""
}

// seenByOthers is what the connected nodes have said of a pair.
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
