package sim

import (
	"context"
	"strings"

	"colod/coordinator/pair"
	"colod/netfilter"
	"colod/proxy"
)

// This file models colod release, after which QEMU runs on without colod, and colod adopt, which
// takes such a QEMU back. The code calls that QEMU loose.

// release lets an operator release the VM from colod, and adopt it again some time later. colod may
// die in the middle of either, and then starts again after downtime ns.
func (w *world) release(downtime int64) {
	for _, n := range w.hosts {
		if !n.up || n.exited || n.m.Role() != pair.Primary {
			continue
		}
		w.ask(n, pair.Ask{ID: 15, Op: pair.OpRelease})
		adoptAfter := w.between(0, 6*sec)
		w.after(adoptAfter, func() { n.bring(pair.Ask{ID: 16}) })
		if diesAfter := w.between(0, 3*sec); w.rnd(3) != 0 {
			if w.rnd(2) == 0 {
				diesAfter = adoptAfter + diesAfter/30
			}
			w.after(diesAfter, func() {
				n.die()
				w.after(downtime, n.start)
			})
			w.mendedAt = max(w.mendedAt, w.now+diesAfter+downtime)
		}
		return
	}
}

// bring lets an operator ask that the VM runs on n under colod, by a start or an adoption.
func (n *host) bring(a pair.Ask) {
	if a.Op = pair.OpStart; n.w.loose() == n {
		a.Op = pair.OpAdopt
	}
	n.w.ask(n, a)
}

// unbind waits until the kernel alone can carry the VM's connections. That is so when no connection
// needs rewriting after a takeover. unbind gives up at the time until, or at once if fails is set.
func (n *host) unbind(a pair.Unbind, until int64, fails bool) {
	n.colod(n.w.between(ms, 50*ms), func() {
		switch {
		case !fails && n.mode == netfilter.Pass && n.px.Rewritten() == 0:
			n.step(pair.Unbound{Op: a.Op})
		case fails || n.w.now > until:
			n.step(pair.Unbound{Op: a.Op, Err: "connections survived a takeover"})
		default:
			n.unbind(a, until, false)
		}
	})
}

// handOver gives the VM its network without colod.
func (n *host) handOver(reply func(error)) {
	n.px.Do(nil, func(ctx context.Context, p *proxy.Proxy) error { return p.Mute(ctx) })
	n.own = true
	reply(n.dev.SetMode(netfilter.Pass))
}

// letGo leaves QEMU running without colod.
func (v *qemu) letGo(a pair.EndQEMU) pair.Event {
	w := v.n.w
	switch {
	case w.chance(5):
		return pair.QEMUGone{Op: a.Op, Err: "cannot note which VM it is"}
	case !v.n.own:
		w.fail("release", "%s lets a VM go whose network still needs colod", v.n.name)
	}
	v.loose, v.id, v.unseen = true, 0, v.g.crashed
	w.stats.Released++
	return pair.QEMUGone{Op: a.Op}
}

// loose returns the host on which the VM runs without colod, or nil.
func (w *world) loose() *host {
	for _, n := range w.hosts {
		if v := n.qemu; v != nil && v.alive && v.loose {
			return n
		}
	}
	return nil
}

// letsGo reports whether the ownership record says that the VM runs on n without colod.
func (w *world) letsGo(n *host) bool {
	// also if it was deleted there since
	return w.arb.rec.Ended && strings.Contains(w.arb.rec.Reason, pair.ReleasedOn(n.name))
}
