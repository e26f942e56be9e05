package driver

import (
	"context"
	"maps"
	"net"
	"os"
	"slices"
	"time"

	"colod/coordinator/internal/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/peer"
	"colod/coordinator/placement"
	"colod/coordinator/statefile"
)

// factsWait is how long a node that has just started may take to find out what it can run. Until then nothing speaks against it, although the
// guest might not work there. After this time the guest is copied there anyway, which is better than no protection.
const factsWait = 5 * time.Second

// choose is called on the loop. It answers by the time latest.
func (d *Driver) choose(a pair.Choose, latest time.Duration) {
	h := d.vm.Load()
	if h != nil {
		if why := mayCopy(h.VM, d.cfg); why != "" {
			d.post(pair.Chosen{Op: a.Op, Err: why})
			return
		}
	}
	needs := needs(d.Config(), d.domain, h, h.sizeOr(d.sizes))
	needs.Last, needs.Partner = a.Last, d.partner
	if m := d.loop.machine; !a.Only && d.loop.now() < latest && d.awaitsPartner() {
		time.AfterFunc(20*time.Millisecond, func() {
			d.loop.box.post(func() {
				if m.AwaitsChoice(a.Op) {
					d.choose(m.RenewChoice(), latest)
				}
			})
		})
		return
	}
	all := d.network.Candidates(a.Ready, a.Only || !d.outside)
	for i := range all {
		all[i].Unreached = slices.Contains(a.Unreached, all[i].Name)
	}
	all, otherVersions := d.dropOtherVersions(needs.QEMU, all)
	all = dropOlderHosts(readTraits(h), all, d.network, otherVersions)
	node, reason, refused := placement.Choose(needs, all)
	maps.Copy(refused, otherVersions)
	if d.loop.now() < latest && slices.ContainsFunc(all, func(f placement.Facts) bool { return f.Name == node && f.Starting }) {
		time.AfterFunc(20*time.Millisecond, func() { d.loop.box.post(func() { d.choose(a, latest) }) })
		return
	}
	ev := pair.Chosen{Op: a.Op, Peer: node, Reason: reason}
	switch {
	case node == "" && len(refused) == 0:
		ev.Err, ev.HadNoHost = "the other hosts are down or not ready", true
	case node == "":
		ev.Err = placement.Refusals(refused)
	case joinQueue(d, a):
		return
	default:
		d.Peers.Meet(node)
	}
	d.log.Debug().Str("node", node).Str("reason", reason).Interface("refused", refused).Msg("a host was chosen for the secondary")
	d.post(ev)
}

// forget removes what is kept of a guest that was deleted. It is called on the
// loop.
func (d *Driver) forget() {
	d.workers.vm.do(func() {
		if h := d.vm.Load(); h != nil {
			d.log.Error().Int("pid", h.PID()).Msg("QEMU still runs, so the VM's files are not removed")
			return
		}
		if err := os.RemoveAll(d.dir); err != nil {
			d.log.Warn().Err(err).Msg("cannot remove what is left of the VM")
		}
		d.notes.Forget()
		d.sizes.Forget()
		_ = statefile.Remove(d.partnerPath()) // it is only a preference
		if err := statedir.ForgetWorking(d.stateDir, d.cfg.Name); err != nil {
			d.log.Warn().Err(err).Msg("cannot remove the last working settings of the VM")
		}
		d.network.ForgetPair(d.cfg.Name)
	})
}

// Network is the node as a pair's driver sees it: what connects it with the other nodes.
type Network interface {
	// Send queues a message; without a connection it is dropped.
	Send(to, pair, kind string, body any)
	// Dial makes a connection to a node over the path that is in the best
	// health; TLS is up to the caller.
	Dial(ctx context.Context, to string, class peer.Class, plain bool) (net.Conn, error)
	// Candidates are the facts of the nodes that are ready, and of spare nodes
	// that are connected unless only is set.
	Candidates(ready []string, only bool) []placement.Facts
	// IfUp calls fn if a node is connected. That it is lost is not told before fn has returned.
	IfUp(name string, fn func())
	// Offers reports whether a connected node has said that it knows something that earlier releases did not.
	Offers(node, what string) bool
	// MemoryIsShort reports whether a connected node has said that its host is short of memory.
	MemoryIsShort(node string) bool
	// Own are the facts of this node.
	Own() placement.Facts
	// ForgetPair removes what is kept of a deleted pair outside of this node.
	ForgetPair(name string)
}

// Needless reports whether the driver could go: no VM, and a record that does
// not name this node.
func (d *Driver) Needless() bool {
	v, silent := d.views.pair.ask()
	return silent.IsZero() && !d.loop.hasEnded() && (v.state == pair.Standby || v.state == pair.Stopped) && !v.hasVM && v.record.Exists() &&
		v.record.Speaker != d.node && v.record.Standby != d.node && d.vm.Load() == nil
}
