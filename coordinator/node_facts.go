package coordinator

import (
	"maps"
	"math"
	"runtime"
	"slices"
	"time"

	"colod/coordinator/driver"
	"colod/coordinator/internal/events"
	"colod/coordinator/internal/qemucheck"
	"colod/coordinator/internal/rollcall"
	"colod/coordinator/internal/settings"
	"colod/coordinator/placement"
	"colod/coordinator/platform"
	"colod/coordinator/registry"
	"colod/coordinator/server"
	"colod/coordinator/session"
	"colod/internal/checkpoint/runahead"
	"colod/internal/hardware"
	"colod/internal/site/hostapi"
	"colod/internal/sys/procstat"
	"colod/qmp/relay"
)

// learnFacts keeps what the host can run.
func (n *Node) learnFacts() {
	f := n.opt.Platform.Facts(n.ctx, n.roster.Applied().OwnQEMU())
	if n.ctx.Err() == nil {
		n.facts.Store(&f)
	}
}

// entry is what this node says of itself.
func (n *Node) entry() registry.Node {
	f := n.facts.Load()
	if f == nil {
		f = &platform.HostFacts{} // not found out yet
	}
	e := registry.Node{
		Name: n.cfg.Node, Boot: n.boot, Updated: time.Now(), Colod: n.opt.Version, Domain: n.cfg.Domain,
		QEMU: f.QEMU, Accel: f.Accel, CPU: f.CPU, CPUs: runtime.NumCPU(), CPUFlags: f.Flags, Machines: f.Machines, Models: f.Models, Guests: f.Guests,
		GuestFlags: f.GuestFlags,
		Spare:      n.cfg.Spare.Bridge != "", Answers: append(slices.Clone(server.PassedOn), session.OffersDifferences, session.OffersAhead, session.OffersEqualPages, session.OffersEarly, qemucheck.NoticeOffer),
	}
	e.Answers = append(e.Answers, settings.OfferDiskRemoval, settings.OfferEntries, settings.OfferHosts, hostapi.OfferRemoval, events.Offer, settings.OfferLive, runahead.Offer, hardware.Offer, hardware.OfferTestBridge)
	if _, hasBoard := n.arb.(rollcall.Board); hasBoard {
		e.Answers = append(e.Answers, rollcall.Offer)
	}
	if e.Spare {
		e.Env = slices.Sorted(maps.Keys(n.roster.Applied().OwnEnv()))
	}
	self := n.roster.Self()
	e.Address, e.Paths = self.Address, self.Paths
	e.MemTotal, e.MemFree, _ = procstat.HostMemory() // unknown is none
	e.MemShort = relay.MemoryIsShort()
	e.MemFree = driver.Unreserved(e.MemFree, n.Drivers())
	held := 0
	for _, d := range n.Drivers() {
		e.Pairs = append(e.Pairs, d.Name())
		if d.VM() != nil {
			e.Running++
		}
		if d.Maintained() {
			held++
		}
	}
	if held > 0 && held == len(e.Pairs) {
		e.Maintenance = "all VMs of this host are in maintenance"
	}
	return e
}

// factsOf is what the choice of a node looks at.
func factsOf(e *registry.Node) placement.Facts {
	return placement.Facts{
		Name: e.Name, Domain: e.Domain, QEMU: e.QEMU, Machines: e.Machines, CPUs: e.Models, Guests: e.Guests, Accel: e.Accel,
		CPUFlags: e.CPUFlags, CPUCount: e.CPUs, MemTotal: e.MemTotal, MemFree: e.MemFree, Maintenance: e.Maintenance,
		Pairs: e.Running, Spare: e.Spare, Env: e.Env, Starting: len(e.Accel) == 0,
	}
}

// unknownFacts are those of a node that has said nothing of itself: nothing
// speaks against it.
func unknownFacts(name string) placement.Facts {
	return placement.Facts{Name: name, MemTotal: math.MaxUint64, MemFree: math.MaxUint64}
}
