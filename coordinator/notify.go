package coordinator

import (
	"context"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/health"
	"colod/coordinator/health/notify"
	"colod/coordinator/health/timeline"
	"colod/coordinator/trial"
	"colod/coordinator/witness/registry"
)

// This file connects the daemon to package notify, which sends mail and other messages to
// administrators. It gives that package the condition of each VM.
//
// The timeline is the list that colod events shows. The registry is the part of the witness in
// which each host publishes its "views": the state of each VM as that host sees it (registry.go).

// openNotify starts sending messages about the VMs, if the configuration names a recipient.
func (d *Daemon) openNotify() {
	var board noticeBoard
	notifier := notify.Start(notify.Options{
		Config: &d.roster.Applied().Notify, Host: d.cfg.Node, StateDir: d.cfg.StateDir, Log: d.log, Look: func() []notify.VM { return d.lookAtVMs(&board) },
		Snapshot: d.server.LastSnapshot, IsTrial: trial.Is, Judge: func() []api.PairStatus { return d.server.Judge().Pairs },
	})
	d.notifier.Store(notifier)
	for way, check := range notifier.Problems() {
		d.unwatch = append(d.unwatch, d.sup.Check(supervise.PartNotify+"/"+way, time.Second, 5*time.Second, 1, check))
	}
}

// RestartNotify makes the daemon send its messages by the applied configuration. Unsent messages
// are kept.
func (d *Daemon) RestartNotify() {
	for _, end := range d.unwatch {
		end()
	}
	d.unwatch = nil
	d.notifier.Swap(nil).Close()
	d.openNotify()
}

// TestNotify sends a test message.
func (d *Daemon) TestNotify(ctx context.Context) ([]api.NotifyTry, error) {
	return d.notifier.Load().Test(ctx)
}

// noticeBoard caches what lookAtVMs has last read from the registry and the timeline.
type noticeBoard struct {
	asked  time.Time // when the VMs were read from the registry
	vms    []registry.Pair
	digest string                      // of the timeline from which events was made
	events map[string][]timeline.Entry // that this host has written, by VM
}

// aliveFor is how long a host counts as alive after its last entry in the registry.
const aliveFor = 3 * registryEvery

// lookAtVMs returns the condition of each VM as this host sees it, for package notify.
func (d *Daemon) lookAtVMs(board *noticeBoard) []notify.VM {
	var all []notify.VM
	if d.timeline.Digest() != board.digest {
		list := d.timeline.All()
		board.digest, board.events = list.Digest, map[string][]timeline.Entry{}
		for _, e := range timeline.Complete(list.Entries) {
			if e.Host == d.cfg.Node {
				board.events[e.VM] = append(board.events[e.VM], e)
			}
		}
	}
	status := d.Status()
	for _, st := range status.Pairs {
		if trial.Is(st.Pair) || st.Problem != "" {
			continue
		}
		g := health.DescribeVM(time.Now(), &st, status.Supervision, d.peers.ListViews(st.Pair))
		if r := d.registry; g.Ours && g.Condition == notify.NotServed && r != nil {
			// The VM may run on a host that has no connection to this host, so ask the registry.
			if time.Since(board.asked) > registryEvery {
				ctx, cancel := context.WithTimeout(d.ctx, d.cfg.Arbiter.Limit())
				// Without an answer, this host knows of no other host that runs the VM.
				board.vms, _ = r.VMs(ctx)
				board.asked = time.Now()
				cancel()
			}
			var views []registry.View
			for _, p := range board.vms {
				for _, v := range p.Views {
					if p.Name == st.Pair && v.Node != d.cfg.Node && time.Since(v.Updated) < aliveFor {
						views = append(views, v)
					}
				}
			}
			g = health.DescribeVM(time.Now(), &st, status.Supervision, append(views, d.peers.ListViews(st.Pair)...))
		}
		g.Events = board.events[st.Pair]
		all = append(all, g)
	}
	return all
}
