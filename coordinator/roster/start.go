package roster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/site"
	"colod/internal/util/atomicfile"
	"colod/internal/util/bounded"
)

// This file prepares the start of a stopped VM. Settings that change the VM's machine are pending
// while it runs, because both copies must have the same machine. They take effect here.
//
// Settings are values in the description, the data that all hosts of the site share. They override
// the hosts' files. An entry is a VM's configuration with these settings.
//
// commitSite changes the description through the witness, and askHosts sends it to other hosts.
// resolveVM returns the VM's entry as it is now and as it will be from the next start on. To
// "undo" settings is to take them back because the VM cannot start with them. A note in the
// description then says why, for the status. In an ownership record, Ended says that colod does not
// run the VM any more.

// PrepareStart makes the pending settings of a stopped VM take effect on all connected hosts. Only
// the host that is asked to start the VM does that, because no other host can know whether a start
// is under way. So no VM is started with settings that the description has replaced. by is the
// author of the change.
func (r *Roster) PrepareStart(ctx context.Context, name, by string) error {
	if r.Driver(name) == nil {
		return nil
	}
	defer r.lockStart(name)()
	r.askHosts(ctx, r.peers.ListDiffering(r.site.Digest()), site.Exchange{})
	r.awaitDriver(ctx, name)
	before, _ := r.readRecord(ctx, name) // commitSite reports a witness that fails
	last, _ := r.prepared.Load(name)
	// A setting can last for one start only. StartPending then makes the former value pending, for
	// the start after this one. If this start is retried, a second StartPending would restore that
	// value before the VM has run. A retry is recognised because neither the ownership record nor
	// the description has changed since the last preparation.
	isRetry := last == [2]uint64{before.Generation, r.site.Description().Revision()}
	depends := false  // the VM is off, and its start depends on settings
	endsOnce := false // some settings last for this start only
	err := r.commitSite(ctx, site.Edit{By: by, Do: func(h *site.Host, c *site.Change) error {
		r.renewDeleted(ctx, c, name)
		hasSettings, hasPending := c.HasSettings(name)
		hasUndoNote := c.ListUndone()[name] != ""
		// There is nothing to do for a VM without settings and without a note of an earlier undo.
		// While any host may run the VM, its machine must stay as it is.
		if !hasSettings && !hasUndoNote || isRetry || !r.isVMOff(ctx, name) {
			return nil
		}
		depends = hasSettings
		c.NoteUndone(name, "")
		now, next, unfit := r.resolveVM(h, c.Description, name)
		if now != nil && site.LacksAddedDisk(c.Description, now) {
			return fmt.Errorf("the VM is not started without one of its disks: %w", unfit)
		}
		// The VM starts as it was if this host has no entry of it, or if the settings do not fit
		// this host.
		if next == nil || unfit != nil {
			return nil // the status shows that the settings are still pending
		}
		if lacking := listLackingCDs(next); hasPending && len(lacking) > 0 && r.cds.IsBusy(lacking[0]) {
			return fmt.Errorf("the VM is not started while %s is being copied to host %s: try again soon", lacking[0], r.cfg.Node)
		}
		if hasPending {
			if err := statedir.NoteFirstWorking(r.cfg.StateDir, now); err != nil {
				r.log.Warn().Err(err).Str("pair", name).Msg("the VM's present settings cannot be kept for an undo")
			}
		}
		err := r.makeAddedImages(ctx, c.Description, next)
		// An added disk cannot be made. Take the pending settings back, and start without them.
		if err != nil && hasPending && ctx.Err() == nil {
			c.NoteUndone(name, describeUndo(c.UndoPending(name), err.Error()))
			err = r.makeAddedImages(ctx, c.Description, now)
		}
		c.StartPending(name)
		_, endsOnce = c.HasSettings(name)
		return err
	}})
	if r.IsRemoved(r.cfg.Node) { // also with --force
		return errors.New(r.explainOwnRemoval())
	}
	if endsOnce && err == nil {
		r.prepared.Store(name, [2]uint64{before.Generation, r.site.Description().Revision()})
	}
	if errors.As(err, new(*site.WitnessError)) && !depends {
		return nil // the start itself reports a witness that fails
	}
	// Return after an error, or if this host has applied all of the description already.
	if o := r.site.outcome.Load(); err != nil || o.digest == r.site.Digest() && len(o.open) == 0 {
		return err
	}
	// All hosts apply the settings, and the first answer is this host's. If it cannot apply them to
	// this VM, the VM starts only if they can be taken back.
	for _, c := range r.askAllHosts(ctx, site.Exchange{Apply: true, Starts: name})[0].Open {
		if depends && c.Pair == name && c.Kind == api.ConfigChanged && !r.undoUnserved(ctx, name, c.Reason) {
			return fmt.Errorf("the VM is not started, because its settings cannot be applied: %s", c.Reason)
		}
	}
	r.awaitDriver(ctx, name)
	return nil
}

// prepareImages makes the images of a VM's added disks when another host is about to start the VM.
// The start is passed on to this host if this host has the best images of the other disks.
func (r *Roster) prepareImages(name string) {
	h, own := r.site.Look()
	d := r.Driver(name)
	if p, _, _ := r.resolveVM(h, own.Description, name); p != nil && d != nil && d.QEMU() == nil {
		if err := r.makeAddedImages(r.ctx, own.Description, p); err != nil {
			r.log.Warn().Err(err).Str("pair", name).Msg("the VM cannot be started on this host")
		}
	}
}

// undoUnserved takes back the settings of a stopped VM if no driver can be made with them. It
// reports whether it has taken them back.
func (r *Roster) undoUnserved(ctx context.Context, name, cause string) bool {
	h, own := r.site.Look()
	p, _, _ := r.resolveVM(h, own.Description, name)
	r.changing.Lock()
	_, failed := r.site.failed[name]
	r.changing.Unlock()
	return p != nil && (failed || r.checkOthers(p) != nil) && r.undo(ctx, p, cause) == nil
}

// isVMOff reports whether the VM has no QEMU on this host, and the ownership record lets no
// other host run the VM.
func (r *Roster) isVMOff(ctx context.Context, name string) bool {
	record, err := r.readRecord(ctx, name)
	d := r.Driver(name)
	return err == nil && d != nil && d.QEMU() == nil && (!record.Exists() || record.Ended || record.Primary == r.cfg.Node && record.Secondary == "")
}

// awaitDriver waits briefly until a VM's new drivers have read the ownership record, and have
// received each other's status.
func (r *Roster) awaitDriver(ctx context.Context, name string) {
	idle := pair.Idle.String()
	began := time.Now()
	_ = bounded.Poll(ctx, 10*time.Millisecond, func() (bool, error) {
		st, ok := r.daemon.VMStatus(name)
		limit := time.Second
		if st.State == idle && st.Generation == 0 { // a start would be refused
			limit += r.cfg.Arbiter.Limit()
		}
		areReady := st.State != idle && (!st.Peer.Up || st.Peer.State != idle)
		return !ok || areReady || time.Since(began) > limit, nil
	})
}

// makeAddedImages makes the missing images of the disks that colod disk add has given a VM. If the
// VM has used such a disk before, its start then refuses the new image as empty.
func (r *Roster) makeAddedImages(ctx context.Context, d site.Description, p *config.Pair) error {
	l := machine.Disks(p, r.cfg.StateDir)
	added, firstPending := site.ListAddedDisks(d, p)
	for _, i := range added {
		err := atomicfile.MkdirAll(filepath.Dir(p.Disks[i].Path), 0o750)
		if err == nil {
			err = l.MakeImage(ctx, i)
		}
		if err != nil {
			return fmt.Errorf("make the image of disk %d: %w", i, err)
		}
	}
	if driver := r.Driver(p.Name); driver != nil && firstPending >= 0 {
		return driver.Disks().NoteDiskCount(l, firstPending)
	}
	return nil
}
