package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"os"
	"strings"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/driver/clock"
	"colod/coordinator/driver/console"
	"colod/coordinator/driver/qemucheck"
	"colod/coordinator/driver/storage"
	"colod/coordinator/driver/supervise"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/pair/restart"
	"colod/internal/sys/procstat"
	"colod/internal/util/bounded"
	"colod/qmp"
	"colod/qmp/agent"
	"colod/qmp/disk"
	"colod/qmp/relay"
	"colod/qmp/relay/runahead"
)

// This file carries out the pair machine's actions on QEMU. It adopts, launches and ends QEMU,
// translates QEMU's events, starts the first copy to a secondary, triggers checkpoints, and makes
// QEMU leave COLO when the other copy is gone.
//
// The functions here run on QEMU's worker unless they say otherwise.
//
// To free a QEMU is to make it leave COLO. Overlays are the temporary layers that hold a
// secondary's own disk writes. A takeover commits them into the images.
//
// Terms and names from other files:
//   - A session (type protection) is the time in which one primary and one secondary belong
//     together (sessions.go).
//   - A session's Lead lets its primary run ahead: it resumes before the secondary has loaded the
//     checkpoint (checkpoint_lead.go).
//   - d.barrier keeps other work on QEMU out of a checkpoint. It is closed from the trigger until
//     the checkpoint's end (checkpoint_turns.go).
//   - d.speaking says that this host has the primary.
//   - d.Custody adopts a QEMU that runs the VM without colod ("outside"), and releases a QEMU to
//     run so again.
//   - d.clock corrects the guest's clock, and its Loss is the time that pauses have cost.
//   - A notice is a message from the driver to the other host's driver (notices.go).
//   - markExpendable sets whether a host without memory kills this QEMU first.
//   - The arming checkpoint is the first one after the copy.

// turn returns the right to work on QEMU. Only QEMU's worker may call it.
func (d *Driver) turn() platform.Turn { return platform.Turn{QEMU: d.qemu.Load().running()} }

// take makes a QEMU the driver's, and starts to watch it. id is the pair machine's number for it.
// want is the VM's size, in case QEMU does not report it.
func (d *Driver) take(qemu platform.QEMU, id uint64, want machine.Size) *qemuHandle {
	h := &qemuHandle{QEMU: qemu, id: id, quit: make(chan struct{}), done: make(chan struct{})}
	h.run = &platform.Running{QEMU: qemu, ID: id, Quit: h.quit, Aside: h.aside.begin}
	ctx, cancel := context.WithTimeout(context.Background(), machineTimeout)
	defer cancel()
	size := readSize(ctx, qemu, want, d.log)
	h.sized.Store(&size)
	h.machine, h.processor = machineType(ctx, qemu, d.log), readProcessor(ctx, qemu, d.log)
	h.confined, h.confinedWhy = qemu.Confined()
	h.cds = machine.OpenCDROMs(d.cfg, qemu.PID())
	events, stop := qemu.Events()
	h.unwatch = d.superviseQEMU(h)
	if d.cfg.VM.OwnAgent() {
		h.agent = clock.OpenAgent(qemu, agent.New, d.log)
	} else if qemu.Traits().AgentPort {
		h.agent = clock.OpenAgent(qemu, agent.NewOptional, d.log)
	}
	endFallbacks := d.reportQEMUFallbacks(h)
	d.qemu.Store(h)
	d.clock.Wake()
	// Read the sizes of the disks, and how QEMU writes them.
	d.disks.Look(d.turn())
	if path := machine.Variables(d.cfg, d.stateDir); path != "" {
		d.watchers.Go(func() { machine.SyncVariables(path, h.quit) })
	}
	d.watchers.Go(func() {
		defer close(h.done)
		defer h.cds.Close()
		defer endFallbacks()
		defer stop()
		h.watch(events, func(e qmp.Event) bool { return d.onQEMUEvent(h, e) }, func() {
			d.post(pair.QEMUDied{QEMU: h.id, Reason: h.DeathReport()})
			h.afterLastWrite(d.disks.Left)
		})
	})
	return h
}

// superviseQEMU has QEMU watched for broken devices, upgrades and hangs, until end is called.
func (d *Driver) superviseQEMU(h *qemuHandle) (end func()) {
	ctx, cancel := context.WithCancel(d.ctx)
	d.watchers.Go(func() { d.watchDevices(ctx, h) })
	installed := qemucheck.UpgradeWatch{QEMU: h, Machine: h.machine, Binary: d.cfg.VM.QEMU, Facts: d.platform.Facts}
	d.watchers.Go(func() { installed.Run(ctx) })
	unwatch := d.supervision.WatchQEMU(h, func() (bool, supervise.Awaits) { return d.readWaits(h) },
		func(reason string) { d.post(pair.QEMUHung{QEMU: h.id, Reason: reason, Slow: true}) })
	return func() { cancel(); unwatch() }
}

// onQEMUEvent translates an event of QEMU for the pair machine, and reports whether it was a
// SHUTDOWN. It is called on the watcher's goroutine.
func (d *Driver) onQEMUEvent(h *qemuHandle, e qmp.Event) bool {
	switch e.Name {
	case qmp.EventStop:
		h.stopped = e.Time
		h.paused.begin(e.Time)
		// A checkpoint is about to overwrite a crashed secondary. The crash is forgotten before the
		// load, so that no healthy VM is rebooted.
		if !d.speaking.Load() && h.hasCrashed.Swap(false) {
			d.revived.Add(1)
			d.Crashes.Over()
		}
		// colod has paused the VM for its own work, which the pair machine does not see.
		if h.aside.stopped() {
			return false
		}
		d.post(pair.VMStopped{QEMU: h.id, At: e.Time})
	case qmp.EventResume:
		d.stats.Resumed(e.Time)
		if pausedFor := e.Time.Sub(h.stopped); !h.stopped.IsZero() && pausedFor > 0 {
			if d.speaking.Load() { // before the measurement that Lost may cause
				d.clock.Loss.Add(pausedFor)
			}
			d.clock.Lost(pausedFor)
		} else if h.stopped.IsZero() && d.speaking.Load() {
			// The VM was paused before this run of colod adopted it.
			d.clock.Resume()
		}
		h.stopped = time.Time{}
		h.paused.end()
		if !h.aside.resumed() {
			// Other work on QEMU may continue once the secondary has loaded the checkpoint.
			d.Sessions.shared.Load().findLead().After(runahead.Loaded, func(error) { d.barrier.open() })
			d.post(pair.VMResumed{QEMU: h.id, At: e.Time})
		}
		h.ran.Store(e.Time.UnixNano())
		d.disks.Resumed()
	case qmp.EventReconnected:
		d.log.Warn().RawJSON("reason", e.Data).Msg("the connection to QEMU was lost and is restored; the VM was not touched")
	case qmp.EventSuspend:
		d.post(pair.VMSuspended{QEMU: h.id})
	case qmp.EventWakeup:
		d.post(pair.VMWoken{QEMU: h.id})
	case qmp.EventColoExit:
		_, reason := e.ColoExit()
		h.hasLeftCOLO.Store(true)
		d.post(pair.COLOExit{QEMU: h.id, Reason: reason})
		markExpendable(d.ctx, h, false) // maintenance may hold the takeover back
	case qmp.EventReset:
		// colod has asked for this reset itself, to repair a secondary's devices.
		if h.resetter.ClaimResetEvent() {
			return false
		}
		// QEMU also resets the VM itself when it loads a checkpoint. That reset has another reason.
		if reason := e.ResetReason(); strings.HasPrefix(reason, "guest-") || strings.HasPrefix(reason, "host-") {
			// The notice is meant for the next checkpoint, so it waits until an earlier one is
			// loaded.
			if s := d.Sessions.shared.Load(); d.speaking.Load() {
				s.findLead().After(runahead.Loaded, func(error) { d.sendNotice(s, qemucheck.Notice{Rebooted: true}) })
			}
			d.supervision.Guest.Boots.Add(1)
			d.clock.Forget()
			d.clock.Loss.Set(0) // the VM boots, and reads the host's clock
			d.Crashes.Over()
			d.post(pair.GuestReset{QEMU: h.id, Reason: reason})
		}
	case qmp.EventMigration:
		if status := e.MigrationStatus(); h.isForeignMigration(status) {
			d.post(pair.QEMUMigration{QEMU: h.id, Status: status})
		}
	case qmp.EventWatchdog:
		if !d.cfg.VM.RebootCrashed() { // otherwise the pair machine handles the crash
			d.log.Warn().Str("action", d.supervision.Guest.Bite(e)).Msg("the VM has not reset its watchdog device")
		}
		d.guestCrashed(h, pair.CrashHang)
	case qmp.EventPanicked:
		d.guestCrashed(h, pair.CrashPanic)
	case qmp.EventCrashloaded:
		d.guestCrashed(h, pair.CrashDump)
	case qmp.EventShutdown:
		reason, ok := readShutdown(e)
		d.disks.Quitting()
		d.post(pair.VMShutdown{QEMU: h.id, Planned: ok, Reason: reason, Stays: h.Stays()})
		return true
	default:
		d.disks.Event(h.run, e)
	}
	return false
}

// guestCrashed passes QEMU's report of a crash on to the pair machine, in the order of QEMU's
// events.
func (d *Driver) guestCrashed(h *qemuHandle, kind pair.CrashKind) {
	h.hasCrashed.Store(true)
	d.Crashes.Reported()
	d.post(pair.GuestCrashed{QEMU: h.id, Kind: kind})
}

// findQEMU looks for a QEMU that an earlier run of colod has left, adopts it, and posts
// pair.QEMUFound.
func (d *Driver) findQEMU(a pair.FindQEMU) {
	ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
	defer cancel()
	qemu, err := d.adoptIntactQEMU(ctx)
	if err == nil {
		d.adopted(ctx, qemu, a.Op, func(ev pair.QEMUFound) { d.post(ev) })
		return
	}
	ev := pair.QEMUFound{Op: a.Op}
	// The adoption has failed. The process that QEMU's directory names may still exist, or may have
	// ended and left its files.
	if _, idErr := qmp.Identity(d.dir); !errors.Is(err, qmp.ErrNoQEMU) && !errors.Is(idErr, qmp.ErrNoQEMU) {
		// This QEMU may be the only copy of the VM. freeQEMU tries again to adopt it.
		d.log.Warn().Err(err).Msg("QEMU runs here and does not answer; colod tries to adopt it until it does")
		d.unadopted, ev.Found = a.Op, true
	} else if !errors.Is(err, qmp.ErrNoQEMU) {
		d.log.Warn().Err(err).Msg("removing what an ended QEMU left behind")
		if err := d.platform.EndStale(ctx, d.dir); err != nil {
			d.log.Error().Err(err).Msg("cannot remove it")
		}
	}
	if !ev.Found {
		ev.Outside = d.Custody.Outside()
		d.backups.Drop(d.turn())
	}
	d.post(ev)
}

// adopted takes a QEMU that was found running. tell gets the event for the pair machine.
func (d *Driver) adopted(ctx context.Context, qemu platform.QEMU, id uint64, tell func(pair.QEMUFound)) {
	d.log.Info().Int("pid", qemu.PID()).Stringer("qemu", qemu.Version()).Msg("a running QEMU was found and is adopted")
	// Settle ends an interrupted enlargement or commit of the disks. It comes before the query of
	// the run state, because the earlier colod may have paused the VM for that operation.
	settled := d.disks.Settle(ctx, qemu)
	ev := pair.QEMUFound{Op: id, Found: true}
	if c, err := qemu.QueryColo(ctx); err == nil {
		ev.Copy = c.Mode == "secondary"
	}
	st, err := qemu.QueryStatus(ctx)
	switch {
	case err != nil:
		d.log.Warn().Err(err).Msg("the QEMU that was found does not report its state")
	case st.Status == "paused":
		// Only a primary's pause can be an operator's request.
		ev.Paused = !ev.Copy
	case st.Status == "postmigrate":
		// The VM was migrated away from this QEMU.
		ev.Left = true
	}
	d.Console.Begins()
	d.disks.Adopted()
	d.noteWorking(statedir.NoteFirstWorking)
	h := d.take(qemu, id, d.sizes.Had())
	markExpendable(d.ctx, h, false) // its session has ended with the earlier colod
	d.sizes.Found(h.size())
	if !settled {
		d.watchers.Go(func() { d.disks.SettleLater(h.run) })
	}
	tell(ev)
	if kind := d.Crashes.Present(); kind != "" {
		d.guestCrashed(h, kind)
	}
	d.disks.Found(h.run, st.Status) // handles a pause at a disk error
	d.backups.Drop(d.turn())        // a backup may have ended with the earlier colod
	d.backups.Release(h.agent)      // thaws the file systems that such a backup has frozen
}

// adoptLate adopts the QEMU that did not answer when colod started.
func (d *Driver) adoptLate(ctx context.Context) error {
	qemu, err := d.adoptIntactQEMU(ctx)
	if err != nil {
		return err
	}
	id := d.unadopted
	d.unadopted = 0
	d.adopted(ctx, qemu, id, func(pair.QEMUFound) {})
	return nil
}

// launch has the worker launch a QEMU, and posts pair.QEMULaunched. It is called on the loop.
func (d *Driver) launch(a pair.LaunchQEMU) {
	s := d.Sessions.accept(a.Session)
	d.workers.qemu.do(func() {
		ev := pair.QEMULaunched{Op: a.Op, Outside: d.Custody.Outside()}
		if err := d.launchQEMU(a, s); err != nil {
			ev.Err, ev.Outside = pair.Why(err), d.Custody.Outside()
			ev.Cause = findLaunchCause(err, a.Incoming)
		}
		d.post(ev)
	})
}

// launchQEMU ends any former QEMU, and launches a new one. With a.Incoming, the new QEMU is the
// secondary of session s, and waits for the primary's state. Otherwise the VM boots, or resumes
// from a snapshot's memory. If that memory cannot be loaded, the VM boots instead.
func (d *Driver) launchQEMU(a pair.LaunchQEMU, s *protection) error {
	parent := context.Background()
	if a.Incoming {
		if s == nil {
			return errors.New("the session is over")
		}
		cpuInfo, _ := os.ReadFile("/proc/cpuinfo")
		if err := d.checkVendor(&s.asked, cpuInfo); err != nil {
			return err
		}
		parent = s.Ctx
	}
	ctx, cancel := context.WithTimeout(parent, launchTimeout)
	defer cancel()
	if err := d.clear(ctx); err != nil {
		return err
	}
	if !a.Incoming && d.data.Stats().Role == "secondary" {
		// The data path of the former secondary still holds the tap, which the new QEMU has to
		// open.
		if err := d.data.Mute(ctx); err != nil {
			return fmt.Errorf("take the tap back from the former QEMU: %w", err)
		}
	}
	began := time.Now()
	// original is the machine whose memory the new QEMU continues from: the primary, or the VM in a
	// snapshot. It stays nil if the VM boots.
	cfg, original := machine.WithSize(d.cfg, d.sizes.Next()), (*model)(nil)
	if a.Incoming {
		original = &s.model
		if s.sizes != nil {
			d.disks.Smaller(s.sizes)
		}
	} else {
		original = d.findSavedModel()
	}
	if original != nil {
		cfg = original.withMachine(d.cfg)
	} else {
		cfg.VM.Traits = d.chooseTraits(cfg)
	}
	if a.Incoming {
		d.followGenerationID(cfg.VM.Traits.GenerationID)
	} else { // also a VM that resumes from a snapshot, which must not get the snapshot's ID
		cfg.VM.Traits.GenerationID = d.chooseGenerationID(a.Chosen)
	}
	if err := errors.Join(console.Forget(d.dir), statedir.ForgetUnloaded(d.dir)); err != nil {
		return fmt.Errorf("remove the files of a former QEMU: %w", err)
	}
	d.Console.Begins()
	d.Crashes.Over()
	if err := d.disks.BeforeLaunch(d.turn(), a.Incoming, a.Incoming && s.asked.Doubtful, a.Chosen); err != nil {
		return err
	}
	if a.Incoming {
		if err := d.reserved.renewRoom(cfg, s.asked.Data); err != nil {
			return err
		}
	}
	loadsSnapshot := cfg.VM.State != ""
	if loadsSnapshot {
		ctx, cancel = context.WithTimeout(parent, launchTimeout+readTime(original.size.Memory))
		defer cancel()
	}
	qemu, err := d.startQEMU(ctx, cfg, a.Incoming)
	if err != nil {
		d.disks.NotOpened()
	}
	if err != nil && loadsSnapshot {
		d.disks.Boots(err) // notes why the VM boots instead
		return d.launchQEMU(a, s)
	}
	if err != nil {
		return err
	}
	d.disks.Opened()
	if !loadsSnapshot {
		d.noteWorking(statedir.NoteWorking)
	}
	h := d.take(qemu, a.Op, machine.SizeOf(cfg))
	if !a.Incoming {
		d.clock.Loss.Set(0)
	}
	switch {
	case a.Incoming:
		d.sizes.Follow(h.size())
	case loadsSnapshot:
		d.clock.Resume()
		d.sizes.Found(h.size())
	default:
		d.sizes.Started(h.size())
	}
	if a.Incoming {
		// The primary's host has checked only its own QEMU, whose environment may differ.
		if why := cmp.Or(explainNoCopy(qemu, cfg), checkProcessor(h.processor, s)); why != "" {
			kctx, kcancel := context.WithTimeout(context.Background(), killTimeout)
			defer kcancel()
			return errors.Join(errors.New(why), d.clear(kctx))
		}
		d.offerToOOMKiller(h, s)
	}
	d.log.Info().Int("pid", qemu.PID()).Stringer("qemu", qemu.Version()).Bool("incoming", a.Incoming).
		Dur("took_ms", time.Since(began)).Msg("VM launched")
	if !a.Incoming {
		if !loadsSnapshot {
			d.supervision.Guest.Boots.Add(1)
		}
	} else {
		d.qemu.Load().colo.Store(true)
		d.sendNotice(s, qemucheck.Notice{QEMU: qemu.Version().String()})
		// Export the images here to the primary's host, which copies its disks into them.
		err := d.disks.Offer(ctx, d.turn(), s.disks)
		if err == nil {
			d.openCopyMemory(ctx, qemu, s)
			err = qemu.PrepareSecondary(ctx, s.Sock(d.dir))
		}
		if err != nil {
			kctx, kcancel := context.WithTimeout(context.Background(), killTimeout)
			defer kcancel()
			return errors.Join(err, d.clear(kctx))
		}
	}
	return nil
}

// startQEMU launches QEMU. If a QEMU already runs the VM here without colod, a start adopts that
// QEMU instead.
func (d *Driver) startQEMU(ctx context.Context, cfg *config.Pair, incoming bool) (platform.QEMU, error) {
	if !incoming {
		if qemu, err := d.Custody.Take(ctx); qemu != nil || err != nil {
			return qemu, err
		}
	}
	if err := d.Custody.Free(); err != nil {
		return nil, err
	}
	if err := d.cards.UseOwn(); err != nil {
		return nil, err
	}
	return d.platform.LaunchQEMU(ctx, cfg, d.dir, incoming)
}

// clear ends the driver's QEMU, if there is one, and forgets it.
func (d *Driver) clear(ctx context.Context) error {
	h := d.qemu.Load()
	if h == nil && d.unadopted != 0 {
		if err := d.platform.EndStale(ctx, d.dir); err != nil {
			return fmt.Errorf("end the QEMU that does not answer: %w", err)
		}
		d.unadopted = 0
	}
	if h == nil {
		return nil
	}
	if err := h.Kill(ctx); err != nil {
		return fmt.Errorf("end QEMU (process %d): %w", h.PID(), err)
	}
	h.ended.Do(d.disks.Left)
	d.qemu.Store(nil)
	err := h.Remove()
	h.letGo()
	if err != nil {
		d.log.Warn().Err(err).Msg("cannot remove what QEMU left")
	}
	return nil
}

// hasDeadQEMU reports whether the driver still holds a QEMU that has died.
func (d *Driver) hasDeadQEMU() bool {
	h := d.qemu.Load()
	if h == nil {
		return false
	}
	select {
	case <-h.Died():
		return true
	default:
		return false
	}
}

// clearDeadQEMU forgets a QEMU that has died, because the pair machine does not end such a QEMU.
// While the driver holds it, its images count as in use, and are not checked before a start.
func (d *Driver) clearDeadQEMU() {
	if !d.hasDeadQEMU() {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
	defer cancel()
	if err := d.clear(ctx); err != nil {
		d.log.Warn().Err(err).Msg("cannot clean up after the QEMU that died")
	}
}

// endQEMU ends QEMU, or with a.LetGo leaves it running without colod. It posts pair.QEMUGone.
func (d *Driver) endQEMU(a pair.EndQEMU) {
	ctx, cancel := context.WithTimeout(context.Background(), killTimeout)
	defer cancel()
	if a.LetGo {
		d.post(pair.QEMUGone{Op: a.Op, Err: pair.Why(d.letQEMUGo(ctx))})
		return
	}
	had := d.qemu.Load()
	if had != nil {
		d.watchers.Go(func() { d.reportStuckDeath(ctx, had) })
	}
	err := d.clear(ctx)
	if err == nil && had != nil {
		d.log.Info().Int("pid", had.PID()).Msg("QEMU ended")
	}
	d.post(pair.QEMUGone{Op: a.Op, Err: pair.Why(err)})
}

// stuckDeathPoll is the time between two checks of a QEMU that was killed and still exists.
const stuckDeathPoll = 200 * time.Millisecond

// reportStuckDeath reports the death of a killed QEMU as soon as its main thread has ended. A
// thread that waits for a hung disk keeps the process from ending, but no colod adopts it any more.
func (d *Driver) reportStuckDeath(ctx context.Context, h *qemuHandle) {
	for {
		if bounded.Sleep(ctx, stuckDeathPoll) != nil {
			return
		}
		if stat, err := procstat.Process(h.PID()); err == nil && stat.Ended() {
			d.post(pair.QEMUDied{QEMU: h.id, Reason: "colod has killed it"})
			return
		}
	}
}

// letQEMUGo releases QEMU, which keeps running without colod.
func (d *Driver) letQEMUGo(ctx context.Context) error {
	// That QEMU runs, and without a note of its release the next launch would end it.
	if d.unadopted != 0 {
		if err := d.adoptLate(ctx); err != nil && !errors.Is(err, qmp.ErrNoQEMU) {
			return err
		}
	}
	h := d.qemu.Load()
	if h == nil {
		return nil
	}
	d.backups.Drop(d.turn())
	if err := d.Custody.LetGo(d.turn()); err != nil {
		return err
	}
	if d.disks.Replicates() {
		d.disks.Book.NoteReleased()
	}
	d.qemu.Store(nil)
	h.letGo()
	return nil
}

// agentShutdownTimeout is how long the guest agent may take to accept a request to shut down.
const agentShutdownTimeout = time.Minute

// powerDown asks the VM to shut down, by the power button and, where needed, by the guest agent.
func (d *Driver) powerDown() {
	h := d.qemu.Load()
	if h == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), platform.CheckTimeout)
	defer cancel()
	if err := h.SystemPowerdown(ctx); err != nil {
		d.log.Warn().Err(err).Msg("cannot press the VM's power button")
	}
	if a := d.Agent(); a != nil && !a.IsAbsent() {
		d.watchers.Go(func() {
			// An agent that starts much later must not find the request, and shut the VM down.
			ctx, cancel := context.WithTimeout(d.ctx, agentShutdownTimeout)
			defer cancel()
			// For a reboot, the agent shuts any guest down. Otherwise the agent is used
			// only for Windows.
			if p := d.ReadWish(); p.Phase == restart.Ending && p.Wish.Why == restart.Reboot {
				// Only the VM's state shows whether the agent or the button has worked.
				_ = a.Shutdown(ctx, "powerdown")
			} else if err := a.ShutDownWindows(ctx); err != nil {
				// The button may have been enough.
				d.log.Debug().Err(err).Msg("the guest agent does not shut the VM down")
			}
		})
	}
}

// pauseVM pauses the VM, and returns why that has failed, or "". It first waits until the overlays
// of a takeover are committed. A protected VM has no such commit left.
func (h *qemuHandle) pauseVM(ctx context.Context, disks *storage.Disks, isProtected bool) string {
	if q, err := h.running().QMP(); err == nil && !isProtected && disks.Replicates() {
		ctx, cancel := context.WithTimeout(ctx, freeTimeout)
		defer cancel()
		if err := disks.Layout().AwaitCommit(ctx, q); err != nil && !errors.Is(err, disk.ErrCommitFailed) {
			return fmt.Sprintf("%v; try again later", err)
		}
	}
	return h.runCommand(ctx, "pause the VM", platform.QEMU.Stop)
}

// resumeVM resumes the VM, and returns why that has failed, or "". A VM that was paused by a disk
// error first repeats its request, which may fail again.
func (h *qemuHandle) resumeVM(ctx context.Context) string {
	return h.runCommand(ctx, "resume the VM", func(qemu platform.QEMU, ctx context.Context) error {
		const atDiskError, repeatWait = "io-error", 500 * time.Millisecond
		before, _ := qemu.QueryStatus(ctx) // Cont reports a QEMU that does not answer
		if err := qemu.Cont(ctx); err != nil || before.Status != atDiskError {
			return err
		}
		time.Sleep(repeatWait)
		if now, _ := qemu.QueryStatus(ctx); now.Status == atDiskError {
			return errors.New("its disk has failed again; colod status says what is needed")
		}
		return nil
	})
}

// freeing is one attempt to free QEMU: to make it leave COLO, so that it no longer waits for the
// other host.
type freeing struct {
	id        uint64 // the pair machine's number for the QEMU
	session   *protection
	secondary bool          // the QEMU was the secondary
	done      chan struct{} // closed when the attempt ends, before the pair machine is told
	err       error         // the result of the attempt
	saved     chan struct{} // closed when the disks would survive a power cut, or with done
	isSaved   bool          // saved was closed because the disks would survive a power cut
}

// free has the worker make QEMU leave COLO, and posts pair.QEMUFreed. It is called on the loop.
func (d *Driver) free(a pair.FreeQEMU) {
	f := &freeing{session: d.Sessions.present, secondary: d.loop.machine.Role() == pair.Secondary}
	f.done, f.saved = make(chan struct{}), make(chan struct{})
	if h := d.qemu.Load(); h != nil {
		f.id = h.id
	}
	// A repeated attempt keeps the session and role of the first, because this host may have become
	// the primary meanwhile.
	if was := d.loop.freed; a.Again && was != nil && was.id == f.id {
		f.session, f.secondary = was.session, was.secondary
	}
	d.loop.freed = f
	d.workers.qemu.do(func() {
		f.err = d.freeQEMU(f.session, f.secondary, func() { f.isSaved = true; close(f.saved) })
		if !f.isSaved {
			close(f.saved)
		}
		close(f.done)
		lost := errors.Is(f.err, qmp.ErrNoQEMU) || errors.Is(f.err, qmp.ErrGuestEnded)
		d.post(pair.QEMUFreed{Op: a.Op, Err: pair.Why(f.err), Lost: lost})
	})
	// The cleanup is a job of its own, so that the result does not wait for it.
	d.workers.qemu.do(func() {
		d.qemu.Load().forgetCOLO(d.log)
		d.disks.AfterFree(d.turn())
		if h := d.qemu.Load(); h != nil && f.secondary {
			d.backups.Release(h.agent)
		}
	})
}

// freeQEMU makes QEMU leave COLO. For a secondary, that is the takeover. It calls saved as soon as
// the disks would survive a power cut.
func (d *Driver) freeQEMU(s *protection, secondary bool, saved func()) error {
	ctx, cancel := context.WithTimeout(context.Background(), freeTimeout)
	defer cancel()
	if d.unadopted != 0 {
		if err := d.adoptLate(ctx); err != nil {
			return err
		}
	}
	h := d.qemu.Load()
	if h == nil {
		return qmp.ErrNoQEMU
	}
	// An adopted QEMU may hold half of a checkpoint, and must not take over then (adopt.go).
	if d.isUnchecked && s == nil {
		if err := d.checkIntact(ctx, h); err != nil {
			return err
		}
	}
	d.isUnchecked = false
	var disks *storage.Session
	if s != nil {
		disks = s.disks
	}
	if s != nil && secondary {
		if err := s.awaitLoad(ctx, h); err != nil {
			return err
		}
	}
	// Saving the overlays takes as long as the disk needs, so QEMU's timeout starts again
	// afterwards.
	if err := d.disks.BeforeFree(context.Background(), d.turn(), disks); err != nil {
		return err
	}
	ctx, cancel = context.WithTimeout(context.Background(), freeTimeout)
	defer cancel()
	if !secondary || d.areOverlaysSaved() {
		saved()
	}
	lastResume := d.stats.LastResume()
	began := time.Now()
	// LostHeartbeat is QEMU's name for leaving COLO. It returns when the VM runs.
	resumed, err := h.LostHeartbeat(ctx)
	if err != nil {
		return err
	}
	h.colo.Store(false)
	d.log.Debug().Dur("took_ms", time.Since(began)).Msg("QEMU no longer waits for the other host")
	if s == nil || !secondary {
		return nil
	}
	// n counts the checkpoints that QEMU has received, but whose end the data path does not know
	// of. toldAt is the newest RESUME that the data path does know of.
	n, toldAt := s.Untold()
	if n == 0 {
		return nil
	}
	// The last checkpoint arrived completely, so this copy has the state that the primary had then.
	// The data path has to know that before it releases output.
	at := resumed
	if n == 1 && lastResume.After(toldAt) {
		at = lastResume // the VM had resumed before QEMU was freed
	}
	d.log.Info().Msg("the last checkpoint arrived completely: the VM continues from it")
	d.data.SecondaryStopped(at)
	d.data.SecondaryResumed(at)
	return nil
}

// trigger asks QEMU for a checkpoint. It posts pair.Triggered only if that fails. If QEMU's worker
// is idle and the trigger was primed, the trigger is sent without the worker. It is called on the
// loop.
func (d *Driver) trigger(a pair.Trigger) {
	s := d.Sessions.present
	if s != nil && !s.admitTrigger(a.N) {
		return
	}
	h := d.qemu.Load()
	done := func(err error) {
		if err != nil {
			if h != nil {
				h.paused.end()
			}
			d.barrier.open()
			d.post(pair.Triggered{N: a.N, Err: pair.Why(err)})
		}
	}
	if h != nil {
		// QEMU drops keys as soon as it decides to pause, and reports the pause only later.
		h.paused.begin(time.Now())
	}
	if h != nil && s != nil && d.workers.qemu.doIfIdle(func() { d.barrier.close(s.Ctx) }) && h.FireCheckpoint(done) {
		return
	}
	d.workers.qemu.do(func() {
		h := d.qemu.Load()
		if h == nil || s == nil {
			done(errors.New("there is no QEMU"))
			return
		}
		ctx, cancel := context.WithTimeout(s.Ctx, min(triggerTimeout, d.Config().Checkpoint.Timeout.D()))
		defer cancel()
		d.barrier.close(s.Ctx)
		done(h.TriggerCheckpoint(ctx))
	})
}

// copyVM copies the VM to a new secondary when it is the copy's turn, and posts pair.Copied. It is
// called on the loop.
func (d *Driver) copyVM(a pair.Copy) {
	s := d.Sessions.named(a.Session)
	job := func() {
		ev := pair.Copied{Session: a.Session}
		if h := d.qemu.Load(); h != nil {
			ev.Memory = h.size().Memory
		}
		err := d.startColo(s)
		ev.Err, ev.Permanent = pair.Why(err), errors.Is(err, qmp.ErrColoBroken)
		d.post(ev)
	}
	d.awaitLink(s, func() { d.workers.qemu.do(job) })
}

// copyLimit is longer than any copy takes. The pair machine ends a copy that makes no progress.
const copyLimit = 30 * 24 * time.Hour

// startColo copies the disks and then the memory to the secondary. When it returns without an
// error, both copies run.
func (d *Driver) startColo(s *protection) error {
	h := d.qemu.Load()
	if s == nil || h == nil {
		return errors.New("the session is over")
	}
	ctx, cancel := context.WithTimeout(s.Ctx, copyLimit)
	defer cancel()
	d.watchers.Go(func() {
		d.memory.Watch(ctx, d.Config().Checkpoint.SyncTimeout.D()/4, d.disks.Copying, func() { d.post(pair.CopyMoved{Session: s.Name}) })
	})
	if err := d.copyDisks(ctx, s); err != nil {
		return err
	}
	if c := d.place.Load(); c != nil {
		c.haveDisks()
	}
	// Give both hosts the same snapshots, in the background.
	d.watchers.Go(func() { d.disks.ShareLater(s.disks) })
	s.openLead(h.size().Memory)
	r, err := d.Sessions.streams.Connect(s.Session, h.size().Memory, d.openPrimaryMemory(ctx, h.run, s))
	if err != nil {
		return err
	}
	began := time.Now()
	h.colo.Store(true)
	s.copying.Store(true)
	h.SetMaxPause(d.Config().Checkpoint.MaxPause.D())
	resumed, err := d.memory.Copy(ctx, h.run, s.Sock(d.dir), d.log)
	if err == nil {
		// The pair machine takes the next RESUME for that of the arming checkpoint, so the copy's
		// own RESUME has to reach it first.
		err = h.awaitResumePosted(ctx, resumed)
	}
	if err != nil {
		h.colo.Store(false)
		r.Cut()
		if cause := r.Err(); cause != nil && !errors.Is(cause, relay.ErrCut) {
			err = fmt.Errorf("%w (state relay: %w)", err, cause)
		}
		return err
	}
	d.watchers.Go(func() { d.watchTransfers(s, r.Stats) })
	st := r.Stats()
	d.log.Info().Dur("took_ms", time.Since(began)).Uint64("bytes", st.Forward).Bool("spliced", st.Spliced).Msg("VM copied; primary and secondary run")
	return nil
}
