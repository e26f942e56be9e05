package coordinator

import (
	"maps"
	"math"
	"runtime"
	"slices"
	"time"

	"colod/coordinator/driver"
	"colod/coordinator/site/placement"
	"colod/coordinator/witness/registry"
	"colod/internal/sys/procstat"
	"colod/qmp/relay"
)

// This file describes the host: its QEMU, processors, memory and features. The description goes to
// the registry and to the other hosts, which use it to choose a host for a secondary.

// learnFacts finds out what the host's QEMU and processors can run, and stores the result.
func (n *Node) learnFacts() {
	f := n.opt.Platform.Facts(n.ctx, n.roster.Applied().OwnQEMU())
	if n.ctx.Err() == nil {
		n.facts.Store(&f)
	}
}

// entry returns this host's description of itself.
func (n *Node) entry() registry.Node {
	var e registry.Node
	if learned := n.facts.Load(); learned != nil {
		e = *learned
	}
	e.Name, e.Boot, e.Updated, e.Colod, e.Domain = n.cfg.Node, n.boot, time.Now(), n.opt.Version, n.cfg.Domain
	e.CPUs, e.Spare, e.Answers = runtime.NumCPU(), n.cfg.Spare.Bridge != "", slices.Clone(n.features)
	if e.Spare {
		e.Env = slices.Sorted(maps.Keys(n.roster.Applied().OwnEnv()))
	}
	self := n.roster.Self()
	e.Address, e.Paths = self.Address, self.Paths
	e.MemTotal, e.MemFree, _ = procstat.HostMemory() // unknown memory counts as no memory
	e.MemShort = relay.MemoryIsShort()
	e.MemFree = driver.Unreserved(e.MemFree, n.Drivers())
	inMaintenance := 0
	for _, d := range n.Drivers() {
		e.Pairs = append(e.Pairs, d.Name())
		if d.VM() != nil {
			e.Running++
		}
		if d.Maintained() {
			inMaintenance++
		}
	}
	if inMaintenance > 0 && inMaintenance == len(e.Pairs) {
		e.Maintenance = "all VMs of this host are in maintenance"
	}
	return e
}

// factsOf returns a host's description, and what follows from it for the choice of a host.
func factsOf(e *registry.Node) placement.Facts {
	// A host that lists no accelerator has not finished learnFacts yet.
	return placement.Facts{Node: *e, Starting: len(e.Accel) == 0, TooOld: e.ExplainTooOld(), NoAgentPort: e.LacksAgentPort()}
}

// unknownFacts returns the facts of a host that has not described itself. They rule the host out
// only for a VM with the guest agent's port, if the host was never seen to know that port.
func (n *Node) unknownFacts(name string) placement.Facts {
	return placement.Facts{Name: name, MemTotal: math.MaxUint64, MemFree: math.MaxUint64, NoAgentPort: !n.hasAgentPortNote(name)}
}
