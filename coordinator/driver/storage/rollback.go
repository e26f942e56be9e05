package storage

import (
	"context"
	"crypto/rand"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health/timeline"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/preflight"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/pair/restart"
	"colod/coordinator/site"
	"colod/internal/util/bounded"
	"colod/qmp"
	"colod/qmp/disk"
)

// A rollback happens on the primary's host. The VM is shut down, its images change places with
// copies of the snapshot, and the VM is started from those copies. The other host then gets the
// disks as after any start, and the snapshot of the replaced disks like any other snapshot. So the
// ownership record, and not the rollback, decides whose disks count.
//
// The other host keeps its images until the copy is whole, if it has room for both. If the
// primary's host is lost before that, they are all that is left of the replaced disks.
//
// The shutdown and the start are those of any restart: a stored request, or "wish", of package
// restart. So they outlive this colod. Only the exchange of the images between them is done here.
//
// A rollback's file has its stage. RollbackReady means that the copies are complete and the VM
// still has its old images. RollbackDone means that the images are exchanged. The lock "saving"
// admits one operation on the VM's snapshots at a time.
//
// Requests (requests.go) has the functions that reach the rest of colod. Where returns the state of
// the pair machine, which decides what this host does with the VM. Record returns the ownership
// record, whose Ended says that the VM was shut down. Released and Witness are checks: they fail if
// a QEMU runs the VM here without colod, or if the witness would not let that record be changed.
// The parameter tell reports progress to the caller.

// Rollback gives the VM the disks of a snapshot. If the snapshot includes the memory, the VM
// resumes from that, unless req asks for a boot. The result is the snapshot that the VM's present
// disks have become.
func (r *Requests) Rollback(ctx context.Context, name string, req api.RollbackRequest, tell func(api.SnapshotProgress)) (*api.Snapshot, error) {
	if err := r.checkSnapshotsHere(); err != nil {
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
		if err := r.Fits(to.Memory.VM); err != nil {
			return nil, fmt.Errorf("the VM cannot resume from the memory of snapshot %s: %w; --boot starts it from the disks of the snapshot", name, err)
		}
	}
	return r.replaceDisks(ctx, tell, func(kept disk.Saved) (*disk.Rollback, error) {
		return r.layout.PrepareRollback(ctx, to, kept, func(i int, done, total int64) {
			tell(api.SnapshotProgress{What: fmt.Sprintf("copying disk %d of the snapshot", i), Done: done, Total: total})
		})
	})
}

// replaceDisks gives the VM the copies that prepare makes. kept describes the snapshot that the
// present disks become. The caller has locked saving.
func (r *Requests) replaceDisks(ctx context.Context, tell func(api.SnapshotProgress), prepare func(kept disk.Saved) (*disk.Rollback, error),
) (*api.Snapshot, error) {
	r.rollback.busy.Store(true)
	defer r.rollback.busy.Store(false)
	state, _, why := r.Where()
	switch {
	// The VM can be shut down, or is off because its images here are lost (restore.go).
	case canShutDown(state), r.waitsForImages(state):
	default:
		return nil, fmt.Errorf("%s; try again when it runs", state.Describe(why))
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
	kept := disk.Saved{Format: disk.SavedFormat, ID: rand.Text(), VM: r.Identity().String(), Name: r.nameOf(now, disk.ReplacedPrefix), Time: now}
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
	// The VM must not be left without its disks just because the caller has stopped waiting.
	killed, err := r.setBack(context.WithoutCancel(ctx), back, tell)
	if err != nil {
		return nil, err
	}
	// A VM that had a secondary before the rollback, or was getting one, is protected again.
	if state == pair.Protected || state == pair.Checkpointing || state == pair.Syncing {
		tell(api.SnapshotProgress{What: "the VM runs; its disks are being copied to the other host"})
		if err := r.askWithRetries(ctx, pair.OpProtect, always); err != nil {
			return nil, fmt.Errorf("the VM runs with the disks of %s, but is not protected yet: %w", back.Origin(), err)
		}
		if err := r.share(ctx, tell); err != nil {
			r.Log.Warn().Err(err).Msg("the snapshot of the replaced disks is not on the other host yet")
			r.Go(func() { r.ShareLater(r.findProtectedSession()) })
		}
	}
	a := r.describe(&back.Kept)
	// The saved description says whether the other host has the snapshot.
	if now, err := r.layout.Find(back.Kept.Name); err == nil {
		a = r.describe(now)
	}
	if why := r.booted.Load(); why != nil {
		a.Booted = *why
	}
	a.Killed = killed
	return &a, nil
}

// checkStart returns why a VM that is ended now could not be started again.
func (r *Requests) checkStart(ctx context.Context) error {
	if err := statedir.CheckUndrained(r.StateDir, r.Host); err != nil {
		return err
	}
	// Missing files count only while the VM runs, because a VM that is off loses nothing.
	if _, missing := preflight.CheckFiles(r.VMConfig); len(missing) > 0 && r.QEMU() != nil {
		return fmt.Errorf("it would not start again: %w", missing[0])
	}
	return r.Witness(ctx)
}

// canShutDown reports whether a primary in this state can shut the VM down for a rollback.
func canShutDown(state pair.State) bool {
	return slices.Contains([]pair.State{pair.Stopped, pair.Promoting, pair.Unprotected, pair.Syncing, pair.Protected, pair.Checkpointing}, state)
}

func keepsDisks(err error) error { return fmt.Errorf("the VM keeps its disks: %w", err) }

// lookEvery is how often a rollback checks the progress of its restart.
const lookEvery = 20 * time.Millisecond

// rollbackState is the rollback under way on this host.
type rollbackState struct {
	busy atomic.Bool

	mu     sync.Mutex
	back   *disk.Rollback // the rollback that waits for the VM's shutdown; nil if there is none
	killed string         // why the VM did not shut itself down
	err    error          // of the exchange
}

func (s *rollbackState) begin(back *disk.Rollback) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.back, s.killed, s.err = back, "", nil
}

// IsRollingBack reports whether a rollback or a restore is under way, which a new driver would
// interrupt.
func IsRollingBack(r *Requests) bool { return r.rollback.busy.Load() }

// wishFor returns the wish that completes a rollback.
func (r *Requests) wishFor(back *disk.Rollback) restart.Wish {
	return restart.Wish{Stage: restart.ShutDown, Why: restart.Rollback + back.Origin(), Grace: site.ReadLive(r.Ctx, r.VMConfig).VM.Grace.D(), Changes: true}
}

// setBack has the VM restarted with the copies, and waits for that. A VM that was off is started as
// well, because otherwise the other host, which has the replaced disks, could start it. If the VM
// did not shut itself down, killed says why.
func (r *Requests) setBack(ctx context.Context, back *disk.Rollback, tell func(api.SnapshotProgress)) (killed string, err error) {
	state, _, _ := r.Where()
	areImagesLost, wasRunning, wish := r.waitsForImages(state), false, r.wishFor(back)
	if !areImagesLost {
		tell(api.SnapshotProgress{What: "shutting the VM down, which may take up to " + wish.Grace.String()})
	}
	// Much may have changed while the snapshot was copied.
	err = r.checkStart(ctx)
	if err == nil {
		r.rollback.begin(back)
		err = r.StoreWish(ctx, wish, func(m *pair.Machine) error {
			wasRunning = m.HasQEMU()
			return r.checkMayEnd(m, areImagesLost)
		})
	}
	if err != nil {
		r.rollback.begin(nil)
		return "", errors.Join(keepsDisks(err), r.layout.EndRollback())
	}
	if killed, err = r.awaitRollback(back, tell); !wasRunning {
		killed = ""
	}
	return killed, err
}

// checkMayEnd returns why the VM must not be shut down for a rollback on this host. The VM has to
// be here still, because no other host has the copies. lost is the result of waitsForImages.
func (r *Requests) checkMayEnd(m *pair.Machine, lost bool) error {
	at := m.Record().Primary
	switch state := m.State(); {
	case at != r.Host:
		return fmt.Errorf("it moved to host %s meanwhile: try again there", at)
	case m.Deleted():
		return errors.New("it was deleted meanwhile")
	case canShutDown(state), lost && state == pair.Idle:
		return nil
	default:
		return fmt.Errorf("%s; try again when it runs", state.Describe(m.Reason()))
	}
}

// ExchangeImages is called before the VM is started for a restart. If the restart is for the
// rollback under way, the VM gets the rollback's images. chosen says that the VM has those images:
// a person has named them, so their history does not count. Otherwise the VM starts with its
// present disks.
func ExchangeImages(r *Requests, why string) (chosen bool) {
	s := &r.rollback
	s.mu.Lock()
	defer s.mu.Unlock()
	if s.back == nil || why != restart.Rollback+s.back.Origin() {
		return false
	}
	if s.back.Stage == disk.RollbackReady {
		s.killed, s.err = pair.FindKill(r.Record().Reason), r.exchange(r.Ctx, s.back)
	}
	return s.back.Stage == disk.RollbackDone
}

// awaitRollback waits until the restart for a rollback is over or has left this host, and then
// removes what is left of the rollback.
func (r *Requests) awaitRollback(back *disk.Rollback, tell func(api.SnapshotProgress)) (killed string, err error) {
	s, why, lastStep := &r.rollback, restart.Rollback+back.Origin(), ""
	var progress restart.Progress
	for isOver := false; !isOver; {
		if bounded.Sleep(r.Ctx, lookEvery) != nil {
			return "", errors.New("colod is being stopped; the next one completes the rollback")
		}
		progress = r.ReadWish()
		// Nothing is decided before the ownership record is read, or during a start. Otherwise the
		// wait ends if the wish is no longer this rollback's, the VM has not shut down in time, or
		// it has moved to another host.
		isOver = progress.Phase != restart.Unknown && !progress.Starting && (progress.Why != why || progress.Phase == restart.Late || r.Record().Primary != r.Host)
		s.mu.Lock()
		// The VM has not got the rollback's images, and does not start with the present ones. A
		// person has to act.
		isOver = isOver || s.err != nil && progress.Failure != "" && !progress.Starting
		step := lastStep
		if progress.Failure != "" && !isOver {
			step = "the VM is off, and colod tries again: " + progress.Failure
		} else if lastStep == "" && back.Stage == disk.RollbackDone {
			step = "starting the VM"
		}
		s.mu.Unlock()
		if step != lastStep {
			lastStep = step
			tell(api.SnapshotProgress{What: step})
		}
	}
	rec := r.Record()
	s.mu.Lock()
	defer s.mu.Unlock()
	switch s.back = nil; {
	case s.err != nil:
		err = s.err
	case rec.Primary != r.Host:
		err = keepsDisks(fmt.Errorf("it moved to host %s meanwhile: try again there", rec.Primary))
	case back.Stage == disk.RollbackReady && progress.Phase == restart.Late:
		err = keepsDisks(fmt.Errorf("it has not shut down within %s, and keeps running. Wait for it, or power it off with colod shutdown %s --now. Then repeat the command",
			progress.Wish.Grace, r.VMConfig.Name))
	case back.Stage == disk.RollbackReady:
		err = keepsDisks(errors.New("it was shut down on purpose or started meanwhile: see colod status"))
	case rec.Ended:
		err = fmt.Errorf("the VM has the disks of %s on host %s, but was shut down on purpose meanwhile", back.Origin(), r.Host)
	case progress.Failure != "":
		err = errors.New("start the VM: " + progress.Failure)
	}
	return s.killed, errors.Join(err, r.layout.EndRollback())
}

// exchange puts the rollback's copies in the place of the images, if no QEMU has those open.
func (r *Requests) exchange(ctx context.Context, back *disk.Rollback) (err error) {
	stopped := r.Turns(0, func(t platform.Turn) {
		rec := r.Record()
		// The VM must be this host's, have no QEMU, and be shut down or waiting for lost images.
		if state, _, why := r.Where(); t.QEMU != nil || rec.Primary != r.Host || state != pair.Stopped && !r.waitsForImages(state) {
			err = fmt.Errorf("the VM keeps its disks: somebody has started it meanwhile; %s", state.Describe(why))
			return
		}
		if err = r.Released(); err != nil {
			err = keepsDisks(err)
			return
		}
		// The images that are being replaced may be lost or spoiled. The other host then has the
		// ones worth keeping, and doubtImages has it keep them.
		if err = r.doubtImages(); err != nil {
			err = keepsDisks(err)
			return
		}
		back.Kept.Time = time.Now()
		if err = r.layout.Exchange(ctx, back); err == nil {
			r.Opened()
			r.keepOther.Store(true)
			// The pair machine learns whether the VM may start from the new images. From the
			// record's second generation on, the VM counts as having run before.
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

// completeRollback completes an exchange of images that was interrupted. It is called when colod
// starts, before anything looks at the images.
func (k *Disks) completeRollback() {
	_, gone := qmp.Identity(k.VMDir)
	k.ranOn = !errors.Is(gone, qmp.ErrNoQEMU)
	k.layout.Sweep()               // removes unfinished copies
	done, err := k.layout.Resume() // done: there was an exchange to complete
	if err != nil {
		k.Log.Error().Err(err).Msg("a rollback cannot be completed, and the VM cannot be started on this host")
	} else if done {
		k.Opened()
	}
	if back, err := k.layout.Unfinished(); err == nil && back != nil && back.Stage == disk.RollbackDone {
		k.keepOther.Store(true)
	}
}

// resumeRollback continues a rollback that the end of an earlier colod has interrupted. The
// rollback is completed only if the wish or the ownership record still asks for it.
func (r *Requests) resumeRollback() {
	report := func(err error) {
		if err != nil && r.Ctx.Err() == nil {
			r.Log.Error().Err(err).Msg("a rollback was interrupted")
			r.Say("a rollback was interrupted: " + sentence(err))
		}
	}
	back, err := r.layout.Unfinished()
	if report(err); back == nil || r.beginSaving() != nil {
		return
	}
	r.rollback.busy.Store(true)
	lacksWish, isDone, loadsMemory := !back.Wished, back.Stage == disk.RollbackDone, back.Loads
	r.rollback.begin(back)
	r.Go(func() {
		defer r.saving.Unlock()
		defer r.rollback.busy.Store(false)
		// The launch must still find the note of the saved memory, so the rollback waits for it.
		// That concerns only exchanged images with memory to load. The wait ends if the record says
		// that the VM is shut down, a QEMU runs, or the time is up.
		mayProceed := func(end time.Time) bool {
			return !isDone || !loadsMemory || r.Record().Ended || r.QEMU() != nil || time.Now().After(end)
		}
		for end := time.Now().Add(readyWait); r.Ctx.Err() == nil; time.Sleep(lookEvery) {
			if r.ReadWish().Phase != restart.Unknown && mayProceed(end) {
				break
			}
		}
		rec := r.Record()
		// A rollback's file without Wished has no stored wish beside it. A wish is made for it if
		// the VM is still this host's, and is either off, or was running with its old images.
		needsWish := lacksWish && rec.Primary == r.Host && (rec.Ended || r.ranOn && !isDone)
		if needsWish {
			report(r.StoreWish(r.Ctx, r.wishFor(back), func(*pair.Machine) error { return nil }))
		}
		_, err := r.awaitRollback(back, func(api.SnapshotProgress) {})
		report(err)
	})
}
