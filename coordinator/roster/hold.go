package roster

import (
	"context"
	"fmt"

	"colod/coordinator/config"
	"colod/coordinator/site"
	"colod/coordinator/trial"
)

// This file holds a VM's start back until this host knows the VM's present settings, because the
// host's copy of the description may be lost or old. A host cannot tell that its copy is old. A
// running VM and a takeover never wait for the description.
//
// The description is the data that all hosts of the site share. Its settings override the host's
// file, so a start without them could give the VM the wrong machine, or leave out a disk. The
// witness holds the description encrypted, and only the hosts have the key.

// catchUp merges the witness's description into this host's copy. It writes nothing to the witness.
func (r *Roster) catchUp(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, r.cfg.Arbiter.Limit())
	defer cancel()
	return r.site.CatchUp(ctx, r.arb)
}

// recoverSite gets the VMs' settings from the witness if this host's copy of the description was
// lost. It must run before the drivers are made, because a driver that has adopted a running QEMU
// cannot take other disks or network cards.
func (r *Roster) recoverSite() {
	if r.site.WasUnread() && r.catchUp(r.ctx) == nil {
		r.cfg.Pairs = r.resolveAtStart().Pairs
	}
}

// ExplainUnknownSettings says why a VM must not start with p, the entry of its driver, or returns
// "". This host's copy of the description may be lost or old, so a VM's first start after colod's
// own start needs the witness's description. hasQEMU says that the VM's QEMU runs here already. The
// call then never waits for the witness.
func (r *Roster) ExplainUnknownSettings(ctx context.Context, p *config.Pair, hasQEMU bool) string {
	if trial.Is(p.Name) { // a trial's VM has no settings
		return ""
	}
	_, confirmed := r.confirmed.Load(p.Name)
	asksWitness := !confirmed && !hasQEMU
	if asksWitness {
		if err := r.catchUp(ctx); err != nil {
			return "it waits for its settings from the witness: " + err.Error()
		}
	}
	if r.IsRemoved(r.cfg.Node) {
		r.Wake() // so that keepSite ends the driver
		return r.explainOwnRemoval()
	}
	anyway := fmt.Sprintf("To start it anyway, perhaps without one of its disks: colod start %s --force", p.Name)
	if r.site.IsLost() {
		return fmt.Sprintf("host %s has lost the VM's settings (%s), and the key to the witness's copy. "+
			"Turn on another host of the VM, and it starts automatically. %s", r.cfg.Node, site.StateFile(r.cfg), anyway)
	}
	if asksWitness {
		if r.awaitsApply(p) {
			r.Wake()
			return "it waits until this host has applied its present settings; see colod site"
		}
		r.confirmed.Store(p.Name, true)
	}
	if site.LacksAddedDisk(r.site.Description(), p) {
		return "its entry on this host lacks a disk that was added; see colod site. " + anyway
	}
	return ""
}

// awaitsApply reports whether the description has a change that is not applied yet, and for which
// the driver with the entry p must be replaced.
func (r *Roster) awaitsApply(p *config.Pair) bool {
	if o := r.site.outcome.Load(); o.digest == r.site.Digest() && len(o.open) == 0 {
		return false
	}
	h, own := r.site.Look()
	now, _, _ := r.resolveVM(h, own.Description, p.Name)
	if now == nil {
		return false
	}
	entry := *now
	keepSizes(&entry, r.cfg.StateDir)
	return site.ExplainNewSecondary(p, &entry) != ""
}
