package roster

import (
	"context"
	"errors"
	"fmt"
	"path/filepath"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/guest"
	"colod/coordinator/internal/settings"
	"colod/coordinator/internal/statedir"
	"colod/coordinator/pair"
	"colod/internal/util/atomicfile"
)

// PrepareStart gives a guest that does not run its pending settings. Only the node that is asked to
// start it does that, so no guest is started with settings that the description has replaced.
func (r *Roster) PrepareStart(ctx context.Context, name, by string) error {
	if r.Driver(name) == nil {
		return nil
	}
	defer r.lockStart(name)()
	r.askHosts(ctx, r.daemon.ListDifferingPeers(r.site.Digest()), settings.Exchange{})
	r.awaitDriver(ctx, name)
	before, _ := r.readRecord(ctx, name) // the commit reports the arbiter
	last, _ := r.prepared.Load(name)
	isRetry := last == [2]uint64{before.Generation, r.site.Description().Revision()} // what is pending by now is for the start after this one
	depends := false                                                                 // the guest is off, and has settings
	endsOnce := false                                                                // some of them are for one start
	err := r.commitSite(ctx, settings.Edit{By: by, Do: func(h *settings.Host, c *settings.Change) error {
		r.renewDeleted(ctx, c, name)
		some, waiting := c.HasSettings(name)
		noted := c.ListUndone()[name] != ""
		if !some && !noted || isRetry || !r.isGuestOff(ctx, name) {
			return nil
		}
		depends = some
		c.NoteUndone(name, "")
		now, next, unfit := r.resolvePair(h, c.Description, name)
		if now != nil && settings.LacksAddedDisk(c.Description, now) {
			return fmt.Errorf("the VM is not started without one of its disks: %w", unfit)
		}
		if next == nil || unfit != nil || waiting && r.checkVersions(ctx, name, settings.Offer) != nil {
			return nil // the status shows that they are still pending
		}
		if lacking := listLackingCDs(next); waiting && len(lacking) > 0 && r.cds.IsBusy(lacking[0]) {
			return fmt.Errorf("the VM is not started while %s is being copied to host %s: try again soon", lacking[0], r.cfg.Node)
		}
		if waiting {
			if err := statedir.NoteFirstWorking(r.cfg.StateDir, now); err != nil {
				r.log.Warn().Err(err).Str("pair", name).Msg("the VM's present settings cannot be kept for an undo")
			}
		}
		err := r.makeAddedImages(ctx, c.Description, next)
		if err != nil && waiting && ctx.Err() == nil {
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
	if errors.Is(err, errNoSite) || errors.As(err, new(*settings.ArbiterError)) && !depends {
		return nil // the start itself reports the arbiter
	}
	if o := r.site.outcome.Load(); err != nil || o.digest == r.site.Digest() && len(o.open) == 0 {
		return err
	}
	for _, c := range r.askAllHosts(ctx, settings.Exchange{Apply: true, Starts: name})[0].Open {
		if depends && c.Pair == name && c.Kind == api.ConfigChanged && !r.undoUnserved(ctx, name, c.Reason) {
			return fmt.Errorf("the VM is not started, because its settings cannot be applied: %s", c.Reason)
		}
	}
	r.awaitDriver(ctx, name)
	return nil
}

// prepareImages makes the images of a VM's added disks, because its start is passed on to this host if
// that has the best ones of the other disks.
func (r *Roster) prepareImages(name string) {
	h, own := r.site.Look()
	d := r.Driver(name)
	if p, _, _ := r.resolvePair(h, own.Description, name); p != nil && d != nil && d.VM() == nil {
		if err := r.makeAddedImages(r.ctx, own.Description, p); err != nil {
			r.log.Warn().Err(err).Str("pair", name).Msg("the VM cannot be started on this host")
		}
	}
}

// undoUnserved undoes the settings of a VM that is off, if no driver can be made with them. It
// reports whether it has.
func (r *Roster) undoUnserved(ctx context.Context, name, cause string) bool {
	h, own := r.site.Look()
	p, _, _ := r.resolvePair(h, own.Description, name)
	r.changing.Lock()
	_, failed := r.site.failed[name]
	r.changing.Unlock()
	return p != nil && (failed || r.checkOthers(p) != nil) && r.undo(ctx, p, cause) == nil
}

// isGuestOff reports whether the record lets no other node run the guest, and this one does not.
func (r *Roster) isGuestOff(ctx context.Context, name string) bool {
	record, err := r.readRecord(ctx, name)
	d := r.Driver(name)
	return err == nil && d != nil && d.VM() == nil && (!record.Exists() || record.Ended || record.Speaker == r.cfg.Node && record.Standby == "")
}

// awaitDriver gives new drivers of a pair the time to read the record and to hear of each other.
func (r *Roster) awaitDriver(ctx context.Context, name string) {
	idle := pair.Idle.String()
	for began := time.Now(); ctx.Err() == nil; time.Sleep(10 * time.Millisecond) {
		st, ok := r.daemon.PairStatus(name)
		limit := time.Second
		if st.State == idle && st.Generation == 0 { // a start would be refused
			limit += r.cfg.Arbiter.Limit()
		}
		if !ok || st.State != idle && (!st.Peer.Up || st.Peer.State != idle) || time.Since(began) > limit {
			return
		}
	}
}

// makeAddedImages makes the missing images of the disks that colod disk add has given a guest. One
// that the guest has used before is then refused as empty.
func (r *Roster) makeAddedImages(ctx context.Context, d settings.Description, p *config.Pair) error {
	l := guest.Disks(p, r.cfg.StateDir)
	added, firstPending := settings.ListAddedDisks(d, p)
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
