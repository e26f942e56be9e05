package storage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/internal/drainfile"
	"colod/coordinator/internal/live"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/internal/fit"
	"colod/internal/util/timeline"
	"colod/internal/util/wiretext"
	"colod/qmp"
	"colod/qmp/disk"
)

// A rollback happens on the primary's node: the guest is shut down, its images change places with copies of the snapshot, and it is
// started from them. The other node then gets the disks as after any start, and the snapshot of the replaced disks like any other. So the
// record, and not the rollback, decides whose disks count. The other node keeps its images until the copy is whole, if it has room for
// both: should the primary's host be lost before, they are what is left of the replaced disks. If colod or the host fails in between, the
// next colod completes the exchange of the images, and starts the guest.

// Rollback gives the guest the disks of a snapshot. If the snapshot has its memory, the guest goes on with that, unless it is to boot. The result is the
// snapshot that its present disks have become.
func (r *Requests) Rollback(ctx context.Context, name string, req api.RollbackRequest, tell func(api.SnapshotProgress)) (*api.Snapshot, error) {
	if err := r.snapshotsHere(); err != nil {
		return nil, err
	}
	if err := r.Released(); err != nil {
		return nil, err
	}
	if err := r.beginSaving(); err != nil {
		return nil, err
	}
	defer r.saving.Unlock()
	to, err := r.layout.Find(name)
	if err != nil {
		return nil, err
	}
	if r.isForeign(to) && !req.Force {
		return nil, fmt.Errorf("snapshot %s is from before a VM with this name was deleted; if the present one is to get its disks, add --force", name)
	}
	for i, d := range r.layout.Disks {
		if d.Kind == disk.Replicated && !slices.ContainsFunc(to.Disks, func(s disk.SavedDisk) bool { return s.Disk == i }) {
			tell(api.SnapshotProgress{What: fmt.Sprintf("disk %d is not in the snapshot, and keeps its present content", i)})
		}
	}
	if to.Memory != nil && req.Boot {
		to.Memory = nil
	} else if to.Memory != nil {
		if err := r.Fits(to.Memory.Guest); err != nil {
			return nil, fmt.Errorf("the VM cannot resume from the memory of snapshot %s: %w; --boot starts it from the disks of the snapshot", name, err)
		}
	}
	return r.replaceDisks(ctx, tell, func(kept disk.Saved) (*disk.Rollback, error) {
		return r.layout.PrepareRollback(ctx, to, kept, func(i int, done, total int64) {
			tell(api.SnapshotProgress{What: fmt.Sprintf("copying disk %d of the snapshot", i), Done: done, Total: total})
		})
	})
}

// replaceDisks gives the guest the copies that prepare makes. The caller has locked saving.
func (r *Requests) replaceDisks(ctx context.Context, tell func(api.SnapshotProgress), prepare func(kept disk.Saved) (*disk.Rollback, error),
) (*api.Snapshot, error) {
	state, _, why := r.Where()
	switch {
	case canShutDown(state), r.waitsForImages(state):
	default:
		return nil, fmt.Errorf("the VM is %s: %s; try again when it runs", state.Word(), why)
	}
	if err := r.checkStart(ctx); err != nil {
		return nil, keepsDisks(err)
	}
	if err := r.refuseReplacing(); err != nil {
		return nil, err
	}
	if old, err := r.layout.Unfinished(); err != nil || old != nil {
		return nil, errors.Join(err, errors.New("an earlier rollback is not finished: see colod status"))
	}
	now := time.Now()
	kept := disk.Saved{Format: 1, ID: rand.Text(), VM: r.identify().String(), Name: r.nameOf(now, disk.ReplacedPrefix), Time: now}
	if err := r.layout.MayBeNamed(kept.Name); err != nil {
		return nil, err
	}
	back, err := prepare(kept)
	if err != nil {
		return nil, err
	}
	state, _, _ = r.Where()
	if ctx.Err() != nil {
		return nil, errors.Join(ctx.Err(), r.layout.EndRollback())
	}
	r.booted.Store(nil)
	// The guest is not left without its disks because nobody waits any longer.
	killed, err := r.setBack(context.WithoutCancel(ctx), back, tell)
	if err != nil {
		return nil, err
	}
	if state == pair.Protected || state == pair.Checkpointing || state == pair.Syncing {
		tell(api.SnapshotProgress{What: "the VM runs; its disks are being copied to the other host"})
		if err := r.soon(ctx, pair.OpProtect, always); err != nil {
			return nil, fmt.Errorf("the VM runs with the disks of %s, but is not protected yet: %w", back.Origin(), err)
		}
		if err := r.share(ctx, tell); err != nil {
			r.Log.Warn().Err(err).Msg("the snapshot of the replaced disks is not on the other host yet")
			r.Go(func() { r.ShareLater(r.protected()) })
		}
	}
	a := r.describe(&back.Kept)
	if now, err := r.layout.Find(back.Kept.Name); err == nil { // it knows whether the other node has it
		a = r.describe(now)
	}
	if why := r.booted.Load(); why != nil {
		a.Booted = *why
	}
	a.Killed = killed
	return &a, nil
}

// checkStart returns why a guest that is ended now could not be started again.
func (r *Requests) checkStart(ctx context.Context) error {
	if err := drainfile.CheckStart(r.StateDir, r.Node); err != nil {
		return err
	}
	if _, missing := fit.CheckFiles(r.Pair); len(missing) > 0 && r.VM() != nil { // one that is off loses nothing
		return fmt.Errorf("it would not start again: %w", missing[0])
	}
	return r.Arbiter(ctx)
}

// canShutDown reports whether a primary in this state can end its guest for a rollback.
func canShutDown(state pair.State) bool {
	return slices.Contains([]pair.State{pair.Stopped, pair.Promoting, pair.Solo, pair.Syncing, pair.Protected, pair.Checkpointing}, state)
}

func keepsDisks(err error) error { return fmt.Errorf("the VM keeps its disks: %w", err) }

// setBack ends the guest, exchanges its images and starts it. One that was shut down is started as well: else the other node, which has
// the replaced disks, could start it. killed says why the guest did not shut itself down, if so.
func (r *Requests) setBack(ctx context.Context, back *disk.Rollback, tell func(api.SnapshotProgress)) (killed string, err error) {
	if state, _, _ := r.Where(); r.waitsForImages(state) {
		return "", r.finishRollback(back, false, tell)
	}
	tell(api.SnapshotProgress{What: "shutting the VM down, which may take up to " + live.Read(r.Ctx, r.Pair).VM.Grace.String()})
	// Much may have changed while the snapshot was copied.
	err = r.checkStart(ctx)
	asked, ran := false, false
	if err == nil {
		r.announceEnd(ctx)
		err = r.AskIf(ctx, pair.Ask{Op: pair.OpStop, Grace: live.Read(r.Ctx, r.Pair).VM.Grace.D(), Why: "ended for a rollback to " + back.Origin()}, func(m *pair.Machine) error {
			err := r.mayEnd(m)
			asked, ran = err == nil, m.HasVM()
			return err
		})
	}
	if !asked {
		return "", errors.Join(keepsDisks(err), r.layout.EndRollback())
	}
	if err != nil { // it may end all the same
		err = fmt.Errorf("shut the VM down: %w", err)
	} else if ran {
		killed = wiretext.FindKill(r.Record().Reason)
	}
	return killed, errors.Join(err, r.finishRollback(back, true, tell))
}

// announceEnd tells the other node of a protected guest that a start follows. If this host fails before, the guest may go on with shutting down
// there.
func (r *Requests) announceEnd(ctx context.Context) {
	s := r.protected()
	if s == nil || !s.saves.Load() {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, sayTimeout)
	defer cancel()
	if _, err := r.askSaved(ctx, s, savedRequest{Op: "restart"}, nil); err != nil { // one of an earlier release does not know that
		r.Log.Debug().Err(err).Msg("the other host does not know that the VM is to be started again after its shutdown")
	}
}

// Moved is that of the disks. A guest that has shut down here for a rollback on a host that failed is started again.
func (r *Requests) Moved(m *pair.Machine, to pair.State) {
	r.Disks.Moved(m, to)
	if !r.Replicates() || to != pair.Stopped || time.Now().UnixNano() > r.restart.Swap(0) || m.Record().Speaker != r.Node {
		return
	}
	r.Go(func() {
		r.Say("the VM was being shut down for a rollback when the host that ran it failed: it is started again, with the disks that were to be replaced")
		if err := r.startAgain(false, func(api.SnapshotProgress) {}); err != nil {
			r.Say("the VM is off: " + sentence(err) + "; colod start " + r.Pair.Name + " starts it")
		}
	})
}

// mayEnd says why the guest must not be ended for a rollback on this node. Another node would not start it again.
func (r *Requests) mayEnd(m *pair.Machine) error {
	at := m.Record().Speaker
	switch state := m.State(); {
	case at != r.Node:
		return fmt.Errorf("it moved to host %s meanwhile: try again there", at)
	case m.Deleted():
		return errors.New("it was deleted meanwhile")
	case canShutDown(state):
		return nil
	default:
		return fmt.Errorf("it is %s: %s; try again when it runs", state.Word(), m.Reason())
	}
}

// finishRollback exchanges the images of a guest that has ended, and starts it. If the guest runs or is elsewhere, it keeps its disks.
// ends says that it may be about to end. If colod is stopped meanwhile, the next one goes on.
func (r *Requests) finishRollback(back *disk.Rollback, ends bool, tell func(api.SnapshotProgress)) (err error) {
	limit := time.Now()
	if ends {
		limit = limit.Add(live.Read(r.Ctx, r.Pair).VM.Grace.D() + readyWait)
	}
	t := time.NewTicker(100 * time.Millisecond)
	defer t.Stop()
	for {
		state, _, _ := r.Where()
		rec := r.Record()
		here := rec.Speaker == r.Node
		if here && (state == pair.Stopped || r.waitsForImages(state)) {
			if back.Stage == disk.RollbackReady {
				err = r.exchange(r.Ctx, back)
			}
			err = errors.Join(err, r.startAgain(back.Stage == disk.RollbackDone, tell)) // with its present disks, if they were not exchanged
			break
		}
		decided := rec.Exists() && !(here && state == pair.Idle)
		if decided && (!here || back.Stage != disk.RollbackReady || time.Now().After(limit)) {
			break
		}
		select {
		case <-r.Ctx.Done():
			return errors.New("colod is being stopped; the next one completes the rollback")
		case <-t.C:
		}
	}
	if r.Ctx.Err() != nil {
		return err
	}
	if err == nil && back.Stage == disk.RollbackReady {
		err = errors.New("the VM has not shut down, or was started meanwhile, and keeps its disks: see colod status")
	}
	return errors.Join(err, r.layout.EndRollback())
}

// startAgain starts a guest that was ended for a rollback. It tries again as long as that takes, such as until the arbiter is back, unless
// somebody has decided otherwise. chosen says that a person has put the images there, so their history does not count.
func (r *Requests) startAgain(chosen bool, tell func(api.SnapshotProgress)) error {
	tell(api.SnapshotProgress{What: "starting the VM"})
	began, told := time.Now(), false
	for {
		decided := false
		err := r.AskIf(r.Ctx, pair.Ask{Op: pair.OpStart, Force: chosen}, func(m *pair.Machine) error {
			if decided = m.Deleted() || m.Record().Speaker != r.Node; decided {
				return errors.New("somebody has decided otherwise: " + m.Reason())
			}
			return nil
		})
		if err == nil {
			return nil
		}
		err = fmt.Errorf("start the VM: %w", err)
		if decided || r.Released() != nil || r.Ctx.Err() != nil {
			return err
		}
		wait := 200 * time.Millisecond
		if time.Since(began) > readyWait {
			wait = 5 * time.Second
			tell(api.SnapshotProgress{What: "the VM is off, and colod tries again: " + sentence(err)})
			if !told {
				told = true
				r.Say("the VM is off after a rollback, and colod keeps trying: " + sentence(err))
			}
		}
		select {
		case <-r.Ctx.Done():
			return err
		case <-time.After(wait):
		}
	}
}

// exchange exchanges the images, if no VM has them.
func (r *Requests) exchange(ctx context.Context, back *disk.Rollback) (err error) {
	stopped := r.Turns(0, func(t platform.Turn) {
		rec := r.Record()
		if state, _, why := r.Where(); t.VM != nil || rec.Speaker != r.Node || state != pair.Stopped && !r.waitsForImages(state) {
			err = fmt.Errorf("the VM keeps its disks: somebody has started it meanwhile; it is %s: %s", state.Word(), why)
			return
		}
		if err = r.Released(); err != nil {
			err = keepsDisks(err)
			return
		}
		// The replaced images may be lost or spoiled. Then the other node has the ones worth keeping.
		if err = r.doubtImages(); err != nil {
			err = keepsDisks(err)
			return
		}
		back.Kept.Time = time.Now()
		if err = r.layout.Exchange(ctx, back); err == nil {
			r.Opened()
			r.keepOther.Store(true)
			r.Post(r.Worth(rec.Generation > 1))
		}
	})
	if stopped != nil {
		return stopped
	}
	if err == nil {
		timeline.Tell(r.Ctx, timeline.Fact{Kind: timeline.RolledBack, Detail: back.Origin() + " (the replaced disks are snapshot " + back.Kept.Name + ")"},
			"the VM's disks were rolled back to "+back.Origin()+"; the replaced disks are kept as snapshot "+back.Kept.Name)
	}
	return err
}

// completeRollback is called when colod starts, before anything looks at the images.
func (k *Disks) completeRollback() {
	_, gone := qmp.Identity(k.VMDir)
	k.ranOn = !errors.Is(gone, qmp.ErrNoVM)
	k.layout.Sweep()
	done, err := k.layout.Resume()
	if err != nil {
		k.Log.Error().Err(err).Msg("a rollback cannot be completed, and the VM cannot be started on this host")
	} else if done {
		k.Opened()
	}
	if back, err := k.layout.Unfinished(); err == nil && back != nil && back.Stage == disk.RollbackDone {
		k.keepOther.Store(true)
	}
}

// resumeRollback goes on with a rollback that ended with an earlier colod: if it had shut the guest down, the guest is started again.
func (r *Requests) resumeRollback() {
	back, err := r.layout.Unfinished()
	if err == nil && (back == nil || r.beginSaving() != nil) {
		return
	}
	if err == nil {
		defer r.saving.Unlock()
		err = r.finishRollback(back, r.ranOn, func(api.SnapshotProgress) {})
	}
	if err != nil {
		r.Log.Error().Err(err).Msg("a rollback was interrupted")
		r.Say("a rollback was interrupted: " + sentence(err) + "; if the VM is off, colod start " + r.Pair.Name + " starts it")
	}
}
