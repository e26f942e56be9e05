package roster

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"path/filepath"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/preflight"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/coordinator/site/placement"
	"colod/internal/sys/procstat"
)

// This file tries a change on this host before it is made, so that a mistake is refused while the
// VM still runs. Package preflight has the checks themselves, which include the start of a trial
// QEMU.
//
// The description is the data that all hosts of the site share, and an entry is a VM's
// configuration. Pending settings wait for the VM's next start. A spare is a host that serves a VM
// although the VM does not list it. Such a VM is "taken", and its entry comes from another host
// (spare.go).

// trySite returns why this host could not run the VM q.VM with the unconfirmed description q.Try.
// If q.VM is "", it checks the keys of the whole site. It puts its warnings into host, and also
// the reason why the VM would need a new secondary.
func (r *Roster) trySite(ctx context.Context, q site.Exchange, host *api.SiteHost) (err error) {
	h, own := r.site.Look()
	if q.VM == "" {
		after := h.Resolve(q.Try)
		if err = after.Problems[""]; err == nil {
			host.Warnings, err = splitProblems(preflight.CheckSite(h.Resolve(own.Description).Config, after.Config))
		}
		return err
	}
	// running and now are the entries for the running VM, without and with the change. was and next
	// are the entries for its next start, without and with the change.
	running, was, _ := r.resolveVM(h, own.Description, q.VM)
	now, next, err := r.resolveVM(h, q.Try, q.VM)
	if err != nil || was == nil || next == nil {
		return err
	}
	// A change may cost the VM its secondary. That is only reported, unless the VM is paused, or is
	// being backed up, rolled back or restored.
	if host.NewSecondary, err = r.checkLoss(running, now); err != nil {
		return err
	}
	// No other VM of this host may use the same tap, MAC address or image.
	if err := r.checkOthers(next); err != nil {
		return err
	}
	// A new CD image that this host would fetch from another host need not be here yet.
	if q.Fetches {
		next = omitLackingCDs(was, next, host)
	}
	host.Warnings, err = splitProblems(r.checkEntry(ctx, was, next, q.Thin))
	for _, d := range was.Disks[min(len(next.Disks), len(was.Disks)):] {
		if exists(d.Path) {
			host.Warnings = append(host.Warnings, "the image stays, and takes space until you delete it: "+d.Path)
		}
	}
	return err
}

// tryFile is trySite for a reload of this host's own file. The problems of a new entry are only
// warnings, because that entry harms no running VM, and what it lacks may be supplied later.
func (r *Roster) tryFile(ctx context.Context, before, after *site.View) (warnings []string, err error) {
	if warnings, err = splitProblems(preflight.CheckSite(before.Config, after.Config)); err != nil {
		return nil, err
	}
	for i := range after.Config.Pairs {
		p := &after.Config.Pairs[i]
		was := cmp.Or(before.Next[p.Name], findVM(before.Config.Pairs, p.Name))
		for _, problem := range r.checkEntry(ctx, was, cmp.Or(after.Next[p.Name], p), false) {
			if !problem.Warning && was != nil {
				return nil, fmt.Errorf("%s: nothing was changed: host %s: %w", p.Name, r.cfg.Node, problem)
			}
			warnings = append(warnings, p.Name+": "+problem.Error())
		}
	}
	return warnings, nil
}

// CheckRestart returns an error if a running VM must not be shut down for a restart, because it
// would not start again, or would start without its pending settings. It first brings this host's
// description up to date, because another host may have made a change that this host has missed.
func (r *Roster) CheckRestart(ctx context.Context, name string) error {
	d := r.Driver(name)
	if d == nil || d.QEMU() == nil || d.Role() != pair.Primary {
		return nil
	}
	if err := statedir.CheckUndrained(r.cfg.StateDir, r.cfg.Node); err != nil {
		return fmt.Errorf("the VM keeps running, because it would not be started again: %w", err)
	}
	// An empty exchange only merges this host's description with those of the hosts that differ.
	r.askHosts(ctx, r.peers.ListDiffering(r.site.Digest()), site.Exchange{})
	// An empty edit merges it with the witness's description, and records this host's file there.
	// If that fails, the newest settings are not known, so the restart is refused.
	if err := r.commitSite(ctx, site.Edit{}); err != nil {
		return err
	}
	h, own := r.site.Look()
	_, next, err := r.resolveVM(h, own.Description, name)
	// Settings that do not fit this host prevent the restart only if some are pending.
	if _, waiting := own.Description.HasSettings(name); !waiting {
		err = nil
	}
	if err == nil && next != nil {
		err = preflight.FindFault(r.checkMachine(ctx, next))
	}
	// The running QEMU may still use an image that was deleted. Its data would end with that QEMU.
	for _, disk := range d.Config().Disks {
		if _, gone := os.Stat(disk.Path); err == nil && next != nil && slices.ContainsFunc(next.Disks, func(o config.Disk) bool { return o.Path == disk.Path }) {
			err = gone
		}
	}
	if err != nil {
		return fmt.Errorf("the VM keeps running, because it would not start as it should: host %s: %w", r.cfg.Node, err)
	}
	return nil
}

// checkEntry returns this host's problems with a change of a VM's entry from was to next. was is
// nil for a new VM. thin allows a disk to be enlarged beyond the free space.
func (r *Roster) checkEntry(ctx context.Context, was, next *config.Pair, thin bool) []preflight.Problem {
	r.trying.Lock()
	defer r.trying.Unlock()
	host := r.describeHost(next.Name)
	host.Thin = thin
	return host.Check(ctx, was, next)
}

// checkMachine tries whether this host could start a QEMU with the entry p.
func (r *Roster) checkMachine(ctx context.Context, p *config.Pair) []preflight.Problem {
	r.trying.Lock()
	defer r.trying.Unlock()
	return r.describeHost(p.Name).CheckMachine(ctx, p)
}

// describeHost returns the resources that this host can give a VM. The memory that the VM has here
// already counts as available.
func (r *Roster) describeHost(name string) preflight.Host {
	own, host := r.daemon.Own(), preflight.NewHost(r.cfg.StateDir)
	host.TrialDir, host.Available = r.trialDir(), max(own.MemFree, 1)
	host.KVM = host.KVM && (own.Starting || slices.Contains(own.Accel, "kvm"))
	if d := r.Driver(name); d != nil {
		var has uint64
		if qemu := d.QEMU(); qemu != nil {
			has, _ = procstat.Memory(qemu.PID()) // 0 if QEMU has ended
		}
		// The memory that a secondary has not used yet is reserved for it.
		if d.Role() == pair.Secondary {
			has = max(has, placement.SecondaryMemory(d.Config().VM.Memory.Bytes()))
		}
		host.Available += has
	}
	return host
}

func (r *Roster) trialDir() string { return filepath.Join(r.cfg.RunDir, "try") }

// splitProblems returns the texts of the warnings, and an error if any problem is more than a
// warning.
func splitProblems(problems []preflight.Problem) (warnings []string, fault error) {
	for _, p := range problems {
		if p.Warning {
			warnings = append(warnings, p.Error())
		}
	}
	return warnings, preflight.FindFault(problems)
}

// resolveVM returns the entry with which this host would run a VM now, and the entry for the VM's
// next start. Both are nil if this host does not serve the VM. err says which settings do not fit
// this host.
func (r *Roster) resolveVM(h *site.Host, d site.Description, name string) (now, next *config.Pair, err error) {
	v, _ := r.resolve(h, d)
	p := findVM(v.Config.Pairs, name)
	// A spare has no entry of its own. It derives one from the entry of the host g.Spec.Host.
	if taken, g := r.findTaken(name); p == nil && taken != nil {
		p = h.ResolveTaken(d, g.Spec.Host, taken, r.describeCards(g), v)
	}
	return p, cmp.Or(v.Next[name], p), v.Problems[name]
}
