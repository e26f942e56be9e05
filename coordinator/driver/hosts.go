package driver

import (
	"context"
	"errors"
	"maps"
	"net"
	"net/http"
	"os"
	"slices"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/health/timeline"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/peer"
	"colod/coordinator/peer/copies"
	"colod/coordinator/site/placement"
	"colod/internal/util/statefile"
)

// This file has the driver's dealings with the site's other hosts: the choice of a host for a new
// secondary, and the Network interface. It also cleans up after a deleted VM.
//
// A spare is a host that may run a secondary although the VM's entry does not list it. The partner
// is the host that last had the VM's other copy (partner.go).
//
// Terms and names from other files:
//   - The loop is the one goroutine that runs the pair machine, which makes all decisions for the
//     VM (loop.go).
//   - Facts are what a host reports about itself, such as its free memory and its QEMU (package
//     placement).
//   - A host in the state Ready has no copy of the VM.
//   - The VM's entry is its part of the configuration.

// factsWait is how long a host that has just started may take to find out what it can run. Until
// then there is no known reason against that host, although the VM might not work there. After this
// time the VM is copied there anyway, which is better than no protection.
const factsWait = 5 * time.Second

// choose picks the host for a new secondary, and posts pair.Chosen. It may wait for the previous
// partner until factsWait after the time asked, and for a host that is starting until the time
// latest. The choice may also have to wait in the host's queue of copies (queue.go). It is called
// on the loop.
func (d *Driver) choose(a pair.Choose, asked, latest time.Duration) {
	h := d.qemu.Load()
	if h != nil {
		if why := explainNoCopy(h.QEMU, d.cfg); why != "" {
			d.post(pair.Chosen{Op: a.Op, Err: why})
			return
		}
	}
	needs := needs(d.Config(), d.domain, h, h.sizeOr(d.sizes))
	needs.Last, needs.Partner = a.Last, d.partner
	// The partner is preferred, so try again shortly if it is about to become ready. That does not
	// apply if the choice is limited to certain hosts (a.Only).
	if m := d.loop.machine; !a.Only && d.loop.now() < asked+factsWait && d.awaitsPartner() {
		time.AfterFunc(20*time.Millisecond, func() {
			d.loop.box.post(func() {
				if m.AwaitsChoice(a.Op) {
					d.choose(m.RenewChoice(), asked, latest)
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
	host, reason, refused := placement.Choose(needs, all)
	maps.Copy(refused, otherVersions)
	// The chosen host does not know yet what it can run (see factsWait), so try again shortly.
	if d.loop.now() < latest && slices.ContainsFunc(all, func(f placement.Facts) bool { return f.Name == host && f.Starting }) {
		time.AfterFunc(20*time.Millisecond, func() { d.loop.box.post(func() { d.choose(a, asked, latest) }) })
		return
	}
	ev := pair.Chosen{Op: a.Op, Peer: host, Reason: reason}
	switch {
	case host == "" && len(refused) == 0:
		ev.Err, ev.HadNoHost = "the other hosts are down or not ready", true
	case host == "":
		ev.Err = placement.Refusals(refused)
	case d.joinQueue(a, asked):
		// Other VMs may be copied first. choose is called again when it is this VM's turn.
		return
	default:
		d.Peers.Meet(host)
	}
	d.log.Debug().Str("node", host).Str("reason", reason).Interface("refused", refused).Msg("a host was chosen for the secondary")
	d.post(ev)
}

// forget removes what is stored of a VM that was deleted. It is called on the loop.
func (d *Driver) forget() {
	d.workers.qemu.do(func() {
		if h := d.qemu.Load(); h != nil {
			d.log.Error().Int("pid", h.PID()).Msg("QEMU still runs, so the VM's files are not removed")
			return
		}
		if err := os.RemoveAll(d.dir); err != nil {
			d.log.Warn().Err(err).Msg("cannot remove what is left of the VM")
		}
		if err := errors.Join(d.Reports.Forget(), d.Crashes.Forget()); err != nil {
			d.log.Warn().Err(err).Msg("cannot remove the reports and the crash records of the VM")
		}
		d.notes.Forget()
		d.sizes.Forget()
		_ = statefile.Remove(d.partnerPath()) // it is only a preference
		if err := statedir.ForgetWorking(d.stateDir, d.cfg.Name); err != nil {
			d.log.Warn().Err(err).Msg("cannot remove the last working settings of the VM")
		}
		d.network.ForgetVM(d.cfg.Name)
	})
}

// Network is this host's daemon as a driver sees it. It connects the driver with the other hosts,
// and makes the decisions that concern all VMs of the host.
type Network interface {
	// Send queues a message; without a connection it is dropped.
	Send(to, vm, kind string, body any)
	// Dial connects to a host over the healthiest network path. TLS is up to the caller.
	Dial(ctx context.Context, to string, class peer.Class, plain bool) (net.Conn, error)
	// API sends HTTP requests to another host's API.
	API(host string) http.RoundTripper
	// Candidates returns the facts of the hosts in ready. Unless only is set, it adds those of the
	// connected spares.
	Candidates(ready []string, only bool) []placement.Facts
	// IfUp calls fn if a host is connected. The loss of that host is not reported before fn has
	// returned.
	IfUp(name string, fn func())
	// MemoryIsShort reports whether a connected host has announced that it is short of memory.
	MemoryIsShort(host string) bool
	// FindHostWithoutAgentPort names a host that may be unable to make the port of hardware.Traits,
	// or returns "". listed are the VM's other hosts. It may wait for a few seconds.
	FindHostWithoutAgentPort(listed []string) string
	// Own returns the facts of this host.
	Own() placement.Facts
	// ForgetVM removes what is stored of a deleted VM outside this host.
	ForgetVM(name string)

	// IsInDoubt reports whether a host may be dead, although its loss has not been reported yet.
	IsInDoubt(host string) bool
	// PassFencing calls run, which runs a VM's fencing command, if the host may be switched off. It
	// returns fencing.ErrSpared if the host is left on.
	PassFencing(host string, command []string, run func() error) error

	// ExplainUnknownSettings returns why p may not be the VM's present settings, or "".
	ExplainUnknownSettings(ctx context.Context, p *config.Pair, hasQEMU bool) string
	// ExplainStartOrder returns for which other VM the start of p waits, or "".
	ExplainStartOrder(p *config.Pair) string

	// JoinCopies puts a copy of the VM into the host's queue of copies.
	JoinCopies(copies.Request) *copies.Ticket
	// AdmitBulk gives a connection a lower priority than other traffic, until release is called.
	AdmitBulk(net.Conn) (release func())

	// Record writes a fact into the host's timeline.
	Record(time.Time, timeline.Fact)
	// HasLeft reports whether a host's daemon was stopped in an orderly way.
	HasLeft(host string) bool
	// FindLastHeartbeat returns when a lost host answered last, or the zero time. It may wait.
	FindLastHeartbeat(host string) time.Time
}

// Needless reports whether the driver can be removed, because it has no QEMU and the ownership
// record does not name this host.
func (d *Driver) Needless() bool {
	v, silent := d.views.vm.ask()
	return silent.IsZero() && !d.loop.hasEnded() && v.hasNoPart(d.host) && d.qemu.Load() == nil
}

// hasNoPart reports whether this host, whose name is self, runs no copy of the VM, and the
// ownership record exists and does not name it.
func (v *view) hasNoPart(self string) bool {
	return (v.state == pair.Ready || v.state == pair.Stopped) && !v.hasQEMU && v.record.Exists() &&
		v.record.Primary != self && v.record.Secondary != self
}
