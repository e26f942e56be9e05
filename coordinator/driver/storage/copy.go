package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/internal/fallback"
	"colod/internal/util/atomicfile"
	"colod/qmp"
	"colod/qmp/disk"
)

// This file begins and ends the replication of the disks. The driver calls Offer on the secondary's
// host and Copy on the primary's. When a QEMU is to continue without the other copy, the driver
// calls BeforeFree and AfterFree. link.go has the messages that the hosts exchange during a copy.
//
// A copy sends as little as it can prove to be enough:
//   - only the changes, if QEMU's bitmaps have recorded every write since the images were equal;
//   - else what differs by digests, within the regions that the trails leave open (trail.go);
//   - else what differs by digests anywhere.
//
// The terms of this file:
//   - A session is the time in which one primary and one secondary belong together (session.go).
//   - The "talk" is the hosts' exchange of messages about their images (link.go).
//   - The overlays hold what a secondary has written. A takeover commits them into its images.
//   - A round is a numbered moment at which both hosts have flushed their images. The primary's
//     activity log lists the regions that the VM has written since the last round (rounds.go).
//   - A trail is a host's note of the session and round in which its images were last equal to
//     another host's. Only regions written since then can differ: the trails "leave them open".
//   - The origin is the trail of the images from which the VM was booted (doubt.go).
//   - A crosscheck compares the images before anything is overwritten. The other host asks for one,
//     with talk.terms, if its records cannot prove that its images may go (crosscheck.go).
//   - The findings, k.known(), say which host's images are or may be damaged, and whether a full
//     comparison is still due (verify.go).
//   - k.Book has the records of the images here. Distrust notes a "gap" in them: the images may
//     lack earlier writes. Another host then keeps its own images instead of having them
//     overwritten.
//   - To "free" a QEMU is to take it out of COLO, so that it runs without the other copy.

// Offer exports this host's images to the primary's host. The QEMU here has been launched as a
// secondary, and waits for the VM's state.
func (k *Disks) Offer(ctx context.Context, t platform.Turn, s *Session) error {
	if !k.Replicates() {
		return nil
	}
	q, err := t.QEMU.QMP()
	if err != nil {
		return err
	}
	if err := k.layout.Export(ctx, q, k.sock(s)); err != nil {
		return err
	}
	s.Carry(disk.NewSecondaryStream(func(err error) {
		// This event is posted before the primary can react to the error in any way, even by dying.
		s.faulted.Store(true)
		err = fmt.Errorf("disks of host %s: %w", k.Host, err)
		k.last.Store(&qemuFault{api.DiskFault{Disk: -1, Write: true, Text: sentence(err), At: time.Now()}, t.QEMU.ID})
		k.Post(pair.QEMUHung{QEMU: t.QEMU.ID, Reason: sentence(err)})
	}))
	return nil
}

// prepareSource returns when the images here hold all that the VM has written. After a takeover,
// some of that may still be in the overlays.
func (k *Disks) prepareSource(ctx context.Context, qemu *platform.Running, q disk.QMP) error {
	if st, err := qemu.QueryStatus(ctx); err == nil && st.Status == statusIOError {
		return errors.New("it is paused at a disk error") // the first checkpoint could abort QEMU
	}
	if err := k.layout.Recommit(ctx, q, qemu.Aside); err != nil {
		if errors.Is(err, disk.ErrPaused) {
			k.Go(func() { k.SettleLater(qemu) })
		}
		return err
	}
	_ = k.layout.Committed() // frees the overlays' space; the end of the copy repeats this call
	return nil
}

// Copy makes the images of the session's other host equal to those here. From then on, each write
// goes to the images of both hosts. Copy is called on the primary's host, and the VM keeps running.
func (k *Disks) Copy(ctx context.Context, t platform.Turn, s *Session) error {
	if !k.Replicates() {
		return nil
	}
	began := time.Now()
	q, err := t.QEMU.QMP()
	if err != nil {
		return err
	}
	if err := k.leaveReplication(t); err != nil { // removes what an earlier session left
		return err
	}
	// This step comes before the talk, so that the other host does not wait for it.
	if err := k.prepareSource(ctx, t.QEMU, q); err != nil {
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
	// Refuse the copy if the other host's images may be newer than those that the VM booted from.
	if err := k.checkOrigin(s.With, talk.trail, talk.written); err != nil {
		return err
	}
	if _, err := k.enlarge(ctx, t.QEMU, q, talk.offer.Sizes); err != nil {
		return err
	}
	// announceCopy lets the other host note that its images are being overwritten. With a
	// crosscheck, it is called only once that has passed. It sets since to the session from which
	// on QEMU's bitmaps have all changes, or to "" if there is none.
	var since string
	announceCopy := func() (err error) {
		since, err = talk.begin(func(base string) (bool, error) {
			// The bitmaps show only what the VM wrote, and no damage. So do not rely on them if the
			// other host has asked for a crosscheck, if its images are known to be damaged, or if
			// it is unknown whether any are.
			if known := k.known(); talk.terms != nil || known.Host == s.With || known.Unknown != "" {
				return false, nil
			}
			return k.layout.Knows(ctx, q, base)
		})
		if err != nil {
			return fmt.Errorf("exchange the state of the disks: %w", err)
		}
		return nil
	}
	crosscheck := k.planCrosscheck(talk, announceCopy)
	if crosscheck == nil {
		if err := announceCopy(); err != nil {
			return err
		}
	}
	stream, err := disk.NewPrimaryStream(k.sock(s), s.connectData, func(err error) { k.streamEnded(t.QEMU, err) })
	if err != nil {
		return err
	}
	s.Carry(stream)
	var compare *disk.Compare
	var changes *disk.Changes
	if since == "" {
		conn, err := s.connect(ctx, forSums)
		if err != nil {
			return err
		}
		defer conn.Close()
		compare = &disk.Compare{Conn: conn, Secret: s.Key("sums"), Server: k.server()}
		changes = k.findChanges(ctx, q, talk)
	}
	writeOut := func() { // only saves time; later flushes report any error
		awaitSync := k.beginSync()
		_ = s.sendRound(ctx, 0)
		_ = awaitSync(ctx)
	}
	k.mayFilterWrites.Store(true)
	// Start makes the copy, and returns when the images are equal and both take every write.
	done, err := k.layout.Start(ctx, q, disk.Sync{
		Sock: k.sock(s), Session: s.Name, Since: since, Compare: compare, Changes: changes, Given: k.givenBy(&talk.offer), Attach: s.noteAttached,
		Crosscheck: crosscheck, WriteOut: writeOut, Progress: k.noteProgress(),
	})
	k.progress.Store(nil)
	if damage := (*disk.DamageError)(nil); errors.As(err, &damage) {
		// After a switchover, more differs than the VM has written here: these images are damaged.
		talk.spare() // reports that the other host's images were not written
		k.damagedHere(s.With, damage)
	} else if errors.Is(err, disk.ErrUnexplained) && crosscheck != nil {
		err = talk.failCrosscheck(s.With)
	} else if errors.Is(err, disk.ErrUnexplained) {
		// The images differ in a place that the VM has not written, so those here may be the wrong
		// ones. Report to the other host that its images are untouched, and distrust those here. In
		// the next attempt, the other host then keeps its own.
		talk.spare()
		k.Book.Distrust()
		err = errors.Join(err, k.noteUnchecked())
	} else if done.Whole != nil { // why the images could not be compared, and were copied whole
		k.reportFullResync(done.Whole)
	}
	if err == nil {
		// After a rollback, the other host keeps its former images until it has the snapshot of the
		// replaced disks.
		talk.keep, talk.origin = k.layout.Replaced(), k.findUncheckedOrigin(s.With)
		// The other host may end the copy although its answer is lost. A further request to keep
		// its images would then delete the former ones, to free their names.
		k.keepOther.Store(false)
		err = talk.equal()
	}
	if err != nil {
		if cause := stream.Err(); cause != nil && !errors.Is(cause, disk.ErrCut) {
			err = fmt.Errorf("%w (disk stream: %w)", err, cause)
		}
		stream.Cut()
		return errors.Join(err, k.leaveReplication(t))
	}
	// If the stream breaks, QEMU must not see that before the VM's output is held, or the VM would
	// confirm a write that only this host has. The pair machine cuts a broken stream at once, see
	// streamEnded.
	stream.HideBreak(5 * time.Second)
	stream.ConfirmEarly()
	// Start has waited for AwaitCommit, so what a takeover had left in the overlays is in the
	// images.
	if err := errors.Join(k.layout.Committed(), k.layout.Copied()); err != nil {
		k.Log.Warn().Err(err).Msg("cannot save that the disks are complete")
	}
	k.limitPrimaryWrites(s, t.QEMU)
	k.Go(k.Book.Measure)
	k.learn(func(f *findings) { f.Origin = talk.origin })
	// If only some regions were compared, damage elsewhere would have gone unnoticed, so note that
	// a full comparison is due. If all was compared or copied, the images are equal everywhere.
	if done.Partly {
		k.copiedChanges()
	} else if since == "" {
		if differing := k.known().Host; differing != "" && differing != s.With {
			// The finding may be about a third host, which did not get this copy. That host
			// may have the right images, so no later copy may simply overwrite them.
			k.Book.Distrust()
		}
		k.copiedWhole(s.With)
	}
	st, took := stream.Stats(), time.Since(began)
	k.copied.Store(&api.DiskCopied{Bytes: st.Out, Took: took.Milliseconds(), Changes: done.Changed, Compared: done.Compared, Partly: done.Partly, Read: uint64(done.Read) + st.Out})
	k.Log.Info().Dur("took_ms", took).Uint64("bytes", st.Out).Bool("changes_only", done.Changed).Bool("compared", done.Compared).
		Bool("partly", done.Partly).Int64("compared_bytes", done.Read).Msg("disks copied; each write now goes to both images")
	if err := k.logActivity(ctx, t, q, s); err != nil && ctx.Err() == nil {
		fallback.NoWriteLog.Report(s.Ctx, err.Error())
		k.Go(func() { k.renewBitmaps(s, q) })
	}
	return nil
}

// reportFullResync reports for an hour why the next or the present copy cannot be limited to
// changes.
func (k *Disks) reportFullResync(cause error) {
	fallback.FullResync.ReportFor(k.Ctx, time.Hour, cause.Error())
}

// noteProgress returns a function that keeps the progress of a copy for the status, and logs it
// from time to time.
func (k *Disks) noteProgress() func(disk.Progress) {
	told := time.Now()
	return func(p disk.Progress) {
		if was := k.progress.Swap(&p); was == nil || was.Disk != p.Disk || was.Compared != p.Compared {
			k.rate.Reset()
		}
		k.rate.Note(time.Now(), p.Done)
		if now := time.Now(); now.Sub(told) >= machine.ProgressEvery {
			told = now
			what := "disks are being copied"
			if p.Compared {
				what = "disks are being compared with the other host's"
			}
			k.Log.Info().Int("disk", p.Disk).Int64("done", p.Done).Int64("total", p.Total).Bool("changes_only", p.Changed).Msg(what)
		}
	}
}

// renewBitmaps regularly replaces QEMU's bitmaps of what was written, so that they stay small. It
// is for a session without rounds, and runs on a goroutine of its own.
func (k *Disks) renewBitmaps(s *Session, q *qmp.Monitor) {
	t := time.NewTicker(machine.RenewInterval)
	defer t.Stop()
	for {
		select {
		case <-s.Ctx.Done():
			return
		case <-t.C:
		}
		ctx, cancel := context.WithTimeout(s.Ctx, platform.CheckTimeout)
		err := k.renewBitmapsOnce(ctx, s, q)
		cancel()
		if err != nil && s.Ctx.Err() == nil {
			k.Log.Warn().Err(err).Msg("cannot renew the bitmaps of disk changes; more will be copied next time")
		}
	}
}

// renewBitmapsOnce drops the older bitmap, when the other host has all writes that it names.
func (k *Disks) renewBitmapsOnce(ctx context.Context, s *Session, q disk.QMP) error {
	if err := s.awaitWrites(ctx); err != nil {
		return err
	}
	return k.layout.Renew(ctx, q, s.Name)
}

// streamEnded reports to the pair machine that the disk stream has broken, unless it was cut on
// purpose. It is called on the stream's goroutine.
func (k *Disks) streamEnded(qemu *platform.Running, err error) {
	if err == nil || errors.Is(err, disk.ErrCut) {
		return
	}
	k.Log.Warn().Err(err).Msg("disk stream ended")
	k.Post(pair.COLOExit{QEMU: qemu.ID, Reason: notReplicated(err)})
}

// BeforeFree must be called before the QEMU here is freed from the other copy of session s, which
// may be nil. Both streams have been cut. On a secondary, BeforeFree makes the disks durable. The
// secondary's output has to wait for that, because the VM's flushes had no effect here until then.
func (k *Disks) BeforeFree(ctx context.Context, t platform.Turn, s *Session) error {
	if !k.Replicates() {
		return nil
	}
	q, err := t.QEMU.QMP()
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
	// Promote makes the disks durable, and with them the removal of the trail. If it fails, that
	// removal has to be synced here.
	if err = k.layout.Promote(ctx, q); err != nil && removed != nil {
		k.endTrailFile(removed, func() error { return atomicfile.SyncDir(k.layout.Dir) })
	}
	if errors.Is(err, disk.ErrUnsynced) {
		// The VM keeps running. Its disks are safe when the overlays are committed, in some
		// seconds.
		k.Log.Error().Err(err).Msg("a crash of this host would now lose what the VM writes")
		return nil
	}
	return err
}

// AfterFree must be called when the QEMU here runs without the other copy. It removes the rest of
// the replication, retries a request at which the VM is paused, and waits in the background for the
// commit of a takeover's overlays.
func (k *Disks) AfterFree(t platform.Turn) {
	if !k.Replicates() {
		return
	}
	q, err := t.QEMU.QMP()
	if err != nil {
		return // QEMU is gone
	}
	began := time.Now()
	if err := k.leaveReplication(t); err != nil {
		k.Log.Warn().Err(err).Msg("removing the rest of the former disk replication")
	}
	k.Loop(func(m *pair.Machine) { // runs after the errors that QEMU has reported until now
		// The VM may be paused at a failed write: after a disk fault of this QEMU, or because its
		// activity log ended with an earlier colod (orphaned). Resume it now. Jobs on QEMU take
		// turns, so a later attempt would wait until the next copy is complete.
		if f := k.last.Load(); k.orphaned.Swap(false) || f != nil && f.qemu == t.QEMU.ID {
			k.tryAgain(m, t.QEMU)
		}
	})
	k.Log.Debug().Dur("took_ms", time.Since(began)).Msg("the replication to the other host's images has ended")
	k.Go(func() {
		if err := k.layout.AwaitCommit(k.Ctx, q); errors.Is(err, disk.ErrCommitFailed) {
			k.Say("on host " + k.Host + ", " + err.Error() + "; nothing is lost, and each attempt at protection repeats that")
			return
		} else if err != nil {
			return // QEMU has ended meanwhile: the next launch looks at what is left
		}
		if err := k.layout.Committed(); err != nil {
			k.Log.Error().Err(err).Msg("cannot save that the disks are complete")
			return
		}
		k.Log.Debug().Dur("took_ms", time.Since(began)).Msg("the disks here are complete")
	})
}

// leaveReplication ends the trail, takes everything that belongs to the other host out of QEMU's
// block graph, and closes the activity log.
func (k *Disks) leaveReplication(t platform.Turn) error {
	q, err := t.QEMU.QMP()
	if err != nil {
		return err
	}
	ctx, cancel := context.WithTimeout(context.Background(), machine.LeaveTimeout)
	defer cancel()
	k.removeTrail() // the VM's writes are about to bypass the activity log
	if err := k.layout.Leave(ctx, q); err != nil {
		return err
	}
	k.mayFilterWrites.Store(false)
	k.activity.Swap(nil).Close()
	return nil
}

// isCopyingChanges reports whether the VM's writes pass the filter of a copy of changes. An error
// counts as no.
func isCopyingChanges(ctx context.Context, q disk.QMP) bool {
	type node struct {
		Name string `json:"node-name"`
	}
	var all []node
	_ = q.Run(ctx, "query-named-block-nodes", map[string]bool{"flat": true}, &all)
	return slices.ContainsFunc(all, func(n node) bool { return strings.HasPrefix(n.Name, "colod-saved") })
}

// endOrphanedLog lets a VM write again whose activity log or copy has ended together with an
// earlier colod.
func (k *Disks) endOrphanedLog(t platform.Turn) {
	if err := k.leaveReplication(t); err != nil {
		k.Log.Warn().Err(err).Msg("the VM may be paused at its next write")
	}
}

// Close is called when colod ends and leaves QEMU running. k may be nil. Close takes the
// replication out of QEMU, because the VM could not write without the activity log, which ends with
// colod. Close also lets writes continue that were held to bound the overlays (flow.go), because
// nothing else would end that hold while colod does not run.
func (k *Disks) Close(t platform.Turn) {
	if q, err := t.QEMU.QMP(); err == nil && k.Replicates() {
		k.endHold(context.Background(), q)
	}
	if k == nil || !k.mayFilterWrites.Load() {
		return
	}
	if err := k.leaveReplication(t); err != nil {
		k.Log.Warn().Err(err).Msg("the VM may be paused at its next write until colod runs again")
	}
	k.activity.Swap(nil).Close()
}

// Gave notes that a switchover has moved the VM to the other host, and that both hosts have equal
// disks.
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

// givenBy returns the session in which a switchover brought the VM here, if the other host's images
// may differ from those here only in what was written since. Otherwise it returns "". Once the
// images here may be damaged, the other host keeps its own, and there is nothing to compare with.
func (k *Disks) givenBy(o *disk.Offer) string {
	if known := k.known(); known.worse(k.Host) {
		return ""
	}
	return o.Given
}
