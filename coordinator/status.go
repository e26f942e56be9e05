package coordinator

import (
	"context"
	"slices"
	"sync"

	"colod/coordinator/api"
	"colod/coordinator/driver"
	"colod/coordinator/health/tally"
	"colod/coordinator/pair"
	"colod/internal/fallback"
	"colod/internal/sys/netconn"
	"colod/internal/sys/priority"
)

// This file collects the status of the host and of its VMs from the drivers and the other parts.

// Status returns the status of this host and of its VMs.
func (d *Daemon) Status() api.NodeStatus {
	st := api.NodeStatus{Node: d.cfg.Node, Version: d.opt.Version, Since: api.Moment(d.start), Pairs: []api.PairStatus{}, Warnings: slices.Concat(d.roster.Applied().Warnings, d.roster.ListWarnings())}
	st.Fallbacks = d.fallbacks.List()
	if d.sup != nil {
		st.Supervision = d.sup.Status()
	}
	st.Pairs = append(append(st.Pairs, collectStatuses(d.roster.Drivers(), d.statusOf)...), d.roster.ListIdleStatuses()...)
	return st
}

// collectStatuses queries all drivers at the same time, because each driver that hangs takes its
// whole timeout. It leaves out a status for which the function of returns false.
func collectStatuses(ds []*driver.Driver, of func(*driver.Driver) (api.PairStatus, bool)) []api.PairStatus {
	all, known := make([]api.PairStatus, len(ds)), make([]bool, len(ds))
	var wg sync.WaitGroup
	for i, d := range ds {
		wg.Go(func() { all[i], known[i] = of(d) })
	}
	wg.Wait()
	kept := all[:0]
	for i := range all {
		if known[i] {
			kept = append(kept, all[i])
		}
	}
	return kept
}

// VMStatus returns the status of a VM, and whether this host knows the VM.
func (d *Daemon) VMStatus(name string) (api.PairStatus, bool) {
	drv := d.roster.Driver(name)
	if drv != nil {
		return d.statusOf(drv)
	}
	for _, st := range d.roster.ListIdleStatuses() {
		if st.Pair == name {
			return st, true
		}
	}
	return api.PairStatus{}, false
}

// statusOf returns a driver's status, completed with what only the daemon knows: settings, backups,
// and the links to the other hosts.
func (d *Daemon) statusOf(drv *driver.Driver) (api.PairStatus, bool) {
	st, ok := drv.Status()
	st.Identity, st.NewestBackup = d.roster.VMIdentity(st.Pair), d.timeline.FindNewestBackup(&st)
	if st.Halted == "" {
		st.Halted = pausedByDisk(&st)
	}
	// If the lag of the VM's clock has not been measured, show the sum of the VM's pauses.
	if lost, _ := drv.TimeLost(); st.VM != nil && (st.Clock == nil || st.Clock.LagMS == nil) {
		st.TimeLostMS = lost.Milliseconds()
	}
	st.Pending, st.Undone = d.roster.ListPending(st.Pair), d.roster.DescribeUndone(st.Pair)
	st.EndsWithHost = st.Role == pair.Primary.String() && !st.Protected()
	for i := range st.Peers {
		p := &st.Peers[i]
		if link, ok := d.peers.DescribeLink(p.Node); ok {
			p.RTTUS = tally.US(link.RTT)
			p.Version = link.Version
			p.Paths = d.describePaths(p.Node)
			if !p.Up {
				p.Error = link.Trouble
			}
		}
		if p.Node == st.Peer.Node {
			st.Peer = *p
			if p.Up && st.Protected() {
				st.Fallbacks = fallback.AddRemote(st.Fallbacks, d.peers.ListFallbacks(p.Node, &st), p.Node)
			}
		}
	}
	return st, ok
}

// describePaths returns the state of each path to a host, or nil if this host runs no heartbeats.
func (d *Daemon) describePaths(name string) []api.PeerPath {
	var all []api.PeerPath
	for _, p := range d.peers.Paths(name) {
		st := api.PeerPath{
			Path: p.Path, Local: p.Local, Addr: p.Addr, Up: p.Up, RTTP50US: tally.US(p.RTTP50), RTTP99US: tally.US(p.RTTP99),
			Sent: p.Sent, Lost: p.Lost, HeardMS: -1, Error: p.Err, Trouble: p.Trouble,
		}
		if p.LastHeard >= 0 {
			st.HeardMS = tally.MS(p.LastHeard)
		}
		all = append(all, st)
	}
	return all
}

// pausedByDisk returns why a disk has paused the VM, or "". The pair machine cannot tell such a
// pause from an operator's. Only the primary counts, because a secondary's host may still show the
// fault of a QEMU that has ended.
func pausedByDisk(st *api.PairStatus) string {
	// Fault.Stopped is set if the fault of a disk has paused the VM.
	if d := st.Disks; d != nil && d.Fault != nil && d.Fault.Stopped != "" && st.VM != nil && st.Role == pair.Primary.String() {
		return d.Fault.Text + "; " + d.Fault.Stopped
	}
	return ""
}

// reportHostFallbacks reports the optional privileges that this process lacks.
func reportHostFallbacks(ctx context.Context) {
	if err := priority.Refusal(); err != nil {
		fallback.OrdinaryPriority.Report(ctx, err.Error())
	}
	if err := netconn.CheckBuffers(); err != nil {
		fallback.SmallBuffers.Report(ctx, err.Error())
	}
}
