package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/guest"
	"colod/coordinator/pair"
	"colod/coordinator/platform"
	"colod/internal/fallback"
	"colod/internal/util/atomicfile"
	"colod/qmp"
	"colod/qmp/disk"
)

// Offer opens this node's images to the primary's. The VM here waits for the guest.
func (k *Disks) Offer(ctx context.Context, t platform.Turn, s *Session) error {
	if !k.Replicates() {
		return nil
	}
	q, err := t.VM.QMP()
	if err != nil {
		return err
	}
	if err := k.layout.Export(ctx, q, k.sock(s)); err != nil {
		return err
	}
	s.Carry(disk.NewSecondaryStream(func(err error) {
		// What is posted here comes before whatever the speaker may do about it, its death included.
		s.faulted.Store(true)
		err = fmt.Errorf("disks of host %s: %w", k.Node, err)
		k.last.Store(&vmFault{api.DiskFault{Disk: -1, Write: true, Text: sentence(err), At: time.Now()}, t.VM.ID})
		k.Post(pair.VMHung{VM: t.VM.ID, Reason: sentence(err)})
	}))
	return nil
}

// prepareSource returns when the images here hold all that the guest has written.
func (k *Disks) prepareSource(ctx context.Context, vm *platform.Running, q disk.QMP) error {
	if st, err := vm.QueryStatus(ctx); err == nil && st.Status == statusIOError {
		return errors.New("it is paused at a disk error") // the first checkpoint could abort QEMU
	}
	if err := k.layout.Recommit(ctx, q, vm.Aside); err != nil {
		if errors.Is(err, disk.ErrPaused) {
			k.Go(func() { k.SettleLater(vm) })
		}
		return err
	}
	_ = k.layout.Committed() // for the overlays' space; the end of the copy repeats it
	return nil
}

// Copy makes the images of the session's other node equal to those here, and makes them follow. The guest runs.
func (k *Disks) Copy(ctx context.Context, t platform.Turn, s *Session) error {
	if !k.Replicates() {
		return nil
	}
	began := time.Now()
	q, err := t.VM.QMP()
	if err != nil {
		return err
	}
	if err := k.leave(t); err != nil { // what an earlier session left
		return err
	}
	if err := k.prepareSource(ctx, t.VM, q); err != nil { // the other node does not wait for it
		return err
	}
	talk, err := s.talk(ctx)
	if err != nil {
		return fmt.Errorf("exchange the state of the disks: %w", err)
	}
	defer talk.close()
	if err := talk.listen(); err != nil {
		return fmt.Errorf("exchange the state of the disks: %w", err)
	}
	if err := k.checkOrigin(s.With, talk.trail, talk.written); err != nil {
		return err
	}
	if _, err := k.enlarge(ctx, t.VM, q, talk.offer.Sizes); err != nil {
		return err
	}
	var since string
	begin := func() (err error) {
		since, err = talk.begin(func(base string) (bool, error) {
			if known := k.known(); talk.terms != nil || known.Node == s.With || known.Unknown != "" { // damage is in no bitmap
				return false, nil
			}
			return k.layout.Knows(ctx, q, base)
		})
		if err != nil {
			return fmt.Errorf("exchange the state of the disks: %w", err)
		}
		return nil
	}
	crosscheck := k.planCrosscheck(talk, begin)
	if crosscheck == nil {
		if err := begin(); err != nil {
			return err
		}
	}
	s.digests.Store(talk.offer.Digests == disk.Digests)
	s.saves.Store(talk.offer.Saves)
	stream, err := disk.NewPrimaryStream(k.sock(s), s.connectData, func(err error) { k.streamEnded(t.VM, err) })
	if err != nil {
		return err
	}
	s.Carry(stream)
	var compare *disk.Compare
	var changes *disk.Changes
	if since == "" && talk.offer.Digests == disk.Digests {
		conn, err := s.connect(ctx, forSums)
		if err != nil {
			return err
		}
		defer conn.Close()
		compare = &disk.Compare{Conn: conn, Secret: s.Key("sums"), Server: k.server()}
		changes = k.findChanges(ctx, q, talk)
	}
	writeOut := func() { // it only saves time, and later flushes report errors
		awaitSync := k.beginSync()
		if talk.rounds {
			_ = s.sendRound(ctx, 0)
		}
		_ = awaitSync(ctx)
	}
	k.gated.Store(true)
	done, err := k.layout.Start(ctx, q, disk.Sync{
		Sock: k.sock(s), Session: s.Name, Since: since, Compare: compare, Changes: changes, Given: k.givenBy(&talk.offer), Attach: s.noteAttached,
		Crosscheck: crosscheck, WriteOut: writeOut, Progress: k.noteProgress(),
	})
	k.progress.Store(nil)
	if damage := (*disk.DamageError)(nil); errors.As(err, &damage) {
		talk.spare()
		k.damagedHere(s.With, damage)
	} else if errors.Is(err, disk.ErrUnexplained) && crosscheck != nil {
		err = talk.failCrosscheck(s.With)
	} else if errors.Is(err, disk.ErrUnexplained) {
		talk.spare()
		k.Book.Distrust()
		err = errors.Join(err, k.noteUnchecked())
	} else if done.Whole != nil {
		k.reportFullResync(done.Whole)
	}
	if err == nil {
		talk.keep, talk.origin = k.layout.Replaced(), k.findUncheckedOrigin(s.With)
		err = talk.equal()
	}
	if err != nil {
		if cause := stream.Err(); cause != nil && !errors.Is(cause, disk.ErrCut) {
			err = fmt.Errorf("%w (disk stream: %w)", err, cause)
		}
		stream.Cut()
		return errors.Join(err, k.leave(t))
	}
	stream.HideBreak(5 * time.Second) // the state machine cuts it at once, see streamEnded
	// AwaitCommit is a part of Start: what a takeover had left is in the images.
	if err := errors.Join(k.layout.Committed(), k.layout.Copied()); err != nil {
		k.Log.Warn().Err(err).Msg("cannot save that the disks are complete")
	}
	k.limitPrimaryWrites(s, t.VM, talk.rounds)
	k.Go(k.Book.Measure)
	k.learn(func(f *findings) { f.Origin = talk.origin })
	if done.Partly {
		k.copiedChanges(s.With, changes.Moved())
	} else if since == "" {
		if differing := k.known().Node; differing != "" && differing != s.With {
			k.Book.Distrust() // the finding ends here, and a third host may have the right images
		}
		k.copiedWhole()
	}
	st, took := stream.Stats(), time.Since(began)
	k.copied.Store(&api.DiskCopied{Bytes: st.Out, Took: took.Milliseconds(), Changes: done.Changed, Compared: done.Compared, Partly: done.Partly, Read: uint64(done.Read) + st.Out})
	k.Log.Info().Dur("took_ms", took).Uint64("bytes", st.Out).Bool("changes_only", done.Changed).Bool("compared", done.Compared).
		Bool("partly", done.Partly).Int64("compared_bytes", done.Read).Msg("disks copied; each write now goes to both images")
	if !talk.rounds { // an earlier release
		k.Go(func() { k.renew(s, q) })
	} else if err := k.logActivity(ctx, t, q, s); err != nil && ctx.Err() == nil {
		fallback.NoWriteLog.Report(s.Ctx, err.Error())
		k.Go(func() { k.renew(s, q) })
	}
	return nil
}

// reportFullResync says for an hour why the next or the present copy cannot be limited to changes.
func (k *Disks) reportFullResync(cause error) {
	fallback.FullResync.ReportFor(k.Ctx, time.Hour, cause.Error())
}

// noteProgress keeps how far a copy is for the status, and tells the log of it from time to time.
func (k *Disks) noteProgress() func(disk.Progress) {
	told := time.Now()
	return func(p disk.Progress) {
		if was := k.progress.Swap(&p); was == nil || was.Disk != p.Disk || was.Compared != p.Compared {
			k.rate.Reset()
		}
		k.rate.Note(time.Now(), p.Done)
		if now := time.Now(); now.Sub(told) >= guest.ProgressEvery {
			told = now
			what := "disks are being copied"
			if p.Compared {
				what = "disks are being compared with the other host's"
			}
			k.Log.Info().Int("disk", p.Disk).Int64("done", p.Done).Int64("total", p.Total).Bool("changes_only", p.Changed).Msg(what)
		}
	}
}

// renew keeps the record of what is written small, on a goroutine of its own.
func (k *Disks) renew(s *Session, q *qmp.Monitor) {
	t := time.NewTicker(guest.RenewInterval)
	defer t.Stop()
	for {
		select {
		case <-s.Ctx.Done():
			return
		case <-t.C:
		}
		ctx, cancel := context.WithTimeout(s.Ctx, platform.CheckTimeout)
		err := k.layout.Renew(ctx, q, s.Name)
		cancel()
		if err != nil && s.Ctx.Err() == nil {
			k.Log.Warn().Err(err).Msg("cannot renew the bitmaps of disk changes; more will be copied next time")
		}
	}
}

// streamEnded is called on the stream's goroutine.
func (k *Disks) streamEnded(vm *platform.Running, err error) {
	if err == nil || errors.Is(err, disk.ErrCut) {
		return
	}
	k.Log.Warn().Err(err).Msg("disk stream ended")
	k.Post(pair.COLOExit{VM: vm.ID, Reason: notReplicated(err)})
}

// BeforeFree is to be done before the VM here is let go of its peer in session s, which may be nil; both streams have been cut.
// The output of a former secondary has to wait for it, because the guest's flushes had no effect until then.
func (k *Disks) BeforeFree(ctx context.Context, t platform.Turn, s *Session) error {
	if !k.Replicates() {
		return nil
	}
	q, err := t.VM.QMP()
	if err != nil {
		return err
	}
	secondary, err := k.layout.Secondary(ctx, q)
	if err == nil && k.orphaned.Load() {
		k.endOrphanedLog(t)
	}
	if err != nil || !secondary {
		return err
	}
	if err := k.layout.StopExport(ctx, q); err != nil {
		return err
	}
	removed := k.recordTakeover(ctx, q, s)
	if err = k.layout.Promote(ctx, q); err != nil && removed != nil {
		k.endTrailFile(removed, func() error { return atomicfile.SyncDir(k.layout.Dir) })
	}
	if errors.Is(err, disk.ErrUnsynced) {
		// The guest goes on; its disks are safe when the overlays are committed, in some seconds.
		k.Log.Error().Err(err).Msg("a crash of this host would now lose what the VM writes")
		return nil
	}
	return err
}

// AfterFree is to be done when the VM here runs alone.
func (k *Disks) AfterFree(t platform.Turn) {
	if !k.Replicates() {
		return
	}
	q, err := t.VM.QMP()
	if err != nil {
		return // it is gone
	}
	began := time.Now()
	if err := k.leave(t); err != nil {
		k.Log.Warn().Err(err).Msg("removing the rest of the former disk replication")
	}
	k.Loop(func(m *pair.Machine) { // behind the errors that QEMU has reported until now
		// A later retry would have to wait for all of the next copy.
		if f := k.last.Load(); k.orphaned.Swap(false) || f != nil && f.vm == t.VM.ID {
			k.tryAgain(m, t.VM)
		}
	})
	k.Log.Debug().Dur("took_ms", time.Since(began)).Msg("the replication to the other host's images has ended")
	k.Go(func() {
		if err := k.layout.AwaitCommit(k.Ctx, q); errors.Is(err, disk.ErrCommitFailed) {
			k.Say("on host " + k.Node + ", " + err.Error() + "; nothing is lost, and each attempt at protection repeats that")
			return
		} else if err != nil {
			return // ended meanwhile: the next launch looks at what is left
		}
		if err := k.layout.Committed(); err != nil {
			k.Log.Error().Err(err).Msg("cannot save that the disks are complete")
			return
		}
		k.Log.Debug().Dur("took_ms", time.Since(began)).Msg("the disks here are complete")
	})
}

func (k *Disks) leave(t platform.Turn) error {
	q, err := t.VM.QMP()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), guest.LeaveTimeout)
	defer cancel()
	k.removeTrail() // the guest's writes are about to pass the log by
	if err := k.layout.Leave(ctx, q); err != nil {
		return err
	}
	k.gated.Store(false)
	k.activity.Swap(nil).Close()
	return nil
}

// isCopyingChanges reports whether the guest's writes pass the filter of a copy of changes. An error counts as no.
func isCopyingChanges(ctx context.Context, q disk.QMP) bool {
	type node struct {
		Name string `json:"node-name"`
	}
	var all []node
	_ = q.Run(ctx, "query-named-block-nodes", map[string]bool{"flat": true}, &all)
	return slices.ContainsFunc(all, func(n node) bool { return strings.HasPrefix(n.Name, "colod-saved") })
}

// endOrphanedLog lets a guest write again whose activity log or copy has ended with an earlier colod.
func (k *Disks) endOrphanedLog(t platform.Turn) {
	if err := k.leave(t); err != nil {
		k.Log.Warn().Err(err).Msg("the VM may be paused at its next write")
	}
}

// Close is called when colod ends and leaves the VM running. Its guest could not write without the
// activity log, and an earlier release could neither take the gate out nor end a hold.
func (k *Disks) Close(t platform.Turn) {
	if q, err := t.VM.QMP(); err == nil && k.Replicates() {
		k.endHold(context.Background(), q)
	}
	if k == nil || !k.gated.Load() {
		return
	}
	if err := k.leave(t); err != nil {
		k.Log.Warn().Err(err).Msg("the VM may be paused at its next write until colod runs again")
	}
	k.activity.Swap(nil).Close()
}

// Gave notes that the guest has moved to the other node as planned, and that both have equal disks.
func (k *Disks) Gave(s *Session) {
	if !k.Replicates() {
		return
	}
	k.Save(func() {
		if err := k.layout.Given(s.Name); err != nil {
			k.Log.Warn().Err(err).Msg("damage of the disks will not be noticed when they are copied back")
		}
	})
}

// givenBy is the session by which the guest came here as planned, if the other node's images may differ from those here only in what was written
// since. Once damage is known, the images there are kept, and there is nothing to compare with.
func (k *Disks) givenBy(o *disk.Offer) string {
	if known := k.known(); known.worse(k.Node) {
		return ""
	}
	return o.Given
}
