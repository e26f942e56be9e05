package pair

import (
	"slices"
	"time"

	"colod/coordinator/pair/identity"
	"colod/coordinator/pair/internal/ownership"
	"colod/coordinator/pair/restart"
)

// This file carries out restarts. A wish goes through the stages ShutDown (the primary's host shuts
// the VM down), Await (the VM is started again if it ends) and Over, or is Cancelled. It is open in
// the first two. Its Why is a reboot, a restart, a rollback to a snapshot or backup, or a choice,
// which is an operator's decision for one host's disks (selection.go). The view is what this host
// reports to its driver about the restart. Here a host "claims" the start by announcing in its
// status that it will start the VM, which has nothing to do with the state Claiming.
//
// Terms and names from other files:
//   - m.owner has the newest known ownership record (package ownership). SwapOp is not 0 while a
//     write is in flight, and WitnessDown says that the witness does not answer. Ended says that
//     the VM was shut down.
//   - A wish's Generation is the version of the record to which it belongs, Rev its own revision,
//     and Host the host that took the request (package restart).
//   - The view's phases: Ending while the VM is being shut down, Late while the wish still awaits
//     that end, Off when a start is to follow, and Due when this host is to start the VM now.
//   - timerGrace is set while the VM is being shut down (shutdown.go).
//   - A drained host (m.drain.on) refuses secondaries and planned moves, because an operator is
//     emptying it (drain.go).
//   - m.selection.step is not selectNone while this host carries out a choice of disks.

// Wished carries a wish, which is a stored request to restart the VM (see package restart). It is
// both an event and an action. As an event, it brings a wish that an operator has made, or that the
// driver has stored or aged. As an action, it reports that the view has changed: the driver stores
// the wish, and asks for the start when that is due.
type Wished struct{ View restart.View }

func (Wished) isEvent()  {}
func (Wished) isAction() {}

// wishing completes a restart on whichever host survives. The hosts share the wish in their
// statuses. The primary's host shuts the VM down, and writes the end into the ownership record with
// a mark that a start is to follow. From then on only the record counts: a host with the best
// images starts the VM, and an operator's shutdown removes the mark.
//
// For example, an operator restarts a VM whose primary is on host a, under generation 7:
//   - The wish has the stage ShutDown and generation 7. Host a shuts the VM down (advanceShutdown).
//   - Host a records the end with the mark (markEnd), as generation 8.
//   - Host a claims the start (chooseHost), and reports the phase Due. Its driver asks for the
//     start. If host a has died meanwhile, host b starts the VM after a wait, if its images are
//     current.
//   - The start is recorded as generation 9, which makes the wish void on each host (dropVoid).
//
// The wish has a second use. If the VM is shut down while the witness does not answer, the record
// still says that the VM runs. A wish with the stage Cancelled and the reason Shutdown then keeps
// the VM off. That is a "stored shutdown".
type wishing struct {
	m *Machine
	restart.Wish

	told   restart.View // the view that the driver got last
	claims bool         // this host is the one to start the VM; sent in its status

	begun         uint64        // revision of the wish for which this host has begun the shutdown
	until         time.Duration // end of the grace period of a reboot
	press, repeat time.Duration // when the power button is pressed next, and the wait before that
	unclaimed     time.Duration // since when no host is about to start the VM
	failures      int           // failed attempts of this host to start the VM
}

// The rules further down are made of these conditions.

func (w *wishing) isCancelled() bool { return w.Stage == restart.Cancelled }

// isStoredShutdown reports whether the wish stands for a shutdown that the witness has not
// recorded.
func (w *wishing) isStoredShutdown() bool { return w.isCancelled() && w.Why == restart.Shutdown }

// isEnding reports whether the VM still has to be shut down for the wish.
func (w *wishing) isEnding() bool { return w.isActive() && w.Stage == restart.ShutDown }

// isNamed reports whether the record has this host as the one that runs the VM, or ran it last.
func (w *wishing) isNamed() bool { return w.m.owner.Record.Primary == w.m.cfg.Self }

// isAtRest reports whether the VM is off here, and no change of the record is under way.
func (w *wishing) isAtRest() bool { return w.m.state == Stopped && w.m.stopped.settled }

// isLeaving reports whether colod or its host is about to end.
func (w *wishing) isLeaving() bool { return w.m.quit || w.m.handover.on }

// isOwnChoice reports whether a wish is a person's choice of the images here.
func (w *wishing) isOwnChoice(x restart.Wish) bool {
	return x.IsOpen() && x.Why == restart.Choice && x.Host == w.m.cfg.Self
}

// isEndUnrecorded reports whether the VM is off here, and the record says that it runs.
func (w *wishing) isEndUnrecorded() bool { return w.m.state == Stopped && !w.m.owner.Record.Ended }

// report returns the wish for a status.
func (w *wishing) report() *restart.Wish {
	if w.Stage == 0 {
		return nil
	}
	return new(w.Wish)
}

// dropVoid returns x, or the zero wish if x belongs to another run of the VM. An end and a start
// take two generations of the record, so a wish is void after two. A choice whose start is recorded
// stays valid until the VM boots.
func (w *wishing) dropVoid(x restart.Wish) restart.Wish {
	if w.isChoiceRecorded(x) && x.Generation+2 == w.m.owner.Record.Generation {
		return x
	}
	// The wish is two generations behind the record, or too far ahead of every known record.
	if m := w.m; m.owner.Known && (x.Generation+1 < m.owner.Record.Generation || x.Generation > m.peers.newestGeneration()+1) {
		return restart.Wish{}
	}
	return x
}

// learn merges a wish from the driver or from another host. A shutdown that is under way overrides
// the wish.
func (w *wishing) learn(x *restart.Wish) {
	if x == nil {
		return
	}
	w.Wish = restart.Merge(w.Wish, w.dropVoid(*x))
	for _, a := range slices.Concat(w.m.requests.pending, w.m.shutdown.held) {
		w.override(a)
	}
}

// override cancels the restart if an operator asks to end the VM, even if that is then refused.
func (w *wishing) override(a Ask) {
	if !a.Wished && (a.Op == OpStop || a.Op == OpDelete || a.Op == OpRelease) {
		w.cancel()
	}
}

// cancel cancels the restart, also one that this host knows only from the record.
func (w *wishing) cancel() {
	if w.IsOpen() || w.buildView().Why != "" {
		w.Stage, w.Generation = restart.Cancelled, max(w.Generation, w.m.owner.Record.Generation)
	}
}

// finish ends an open wish.
func (w *wishing) finish() {
	if w.IsOpen() {
		w.Stage = restart.Over
	}
}

// noteBoot ends a wish that is fulfilled by any boot, whatever its reason. It also ends a stored
// shutdown. A start without the witness leaves the generation as it is, so the stored shutdown
// would not become void.
func (w *wishing) noteBoot() {
	if w.isStoredShutdown() {
		w.Rev, w.Stage = w.Rev+1, restart.Over
	}
	// A boot does not fulfil a wish for other settings or disks (Changes) whose shutdown is still
	// to come. advance ends a recorded choice once its QEMU runs.
	if (!w.Changes || w.Stage == restart.Await) && !w.isChoiceRecorded(w.Wish) {
		w.finish()
	}
}

// isActive reports whether the wish is open, and no end of the VM has been recorded since it.
func (w *wishing) isActive() bool {
	r := &w.m.owner.Record
	return w.IsOpen() && (!r.Ended || r.Generation <= w.Generation)
}

// isOwn reports whether this host has accepted the request, and has to shut the VM down for it.
func (w *wishing) isOwn() bool {
	return w.isEnding() && w.Host == w.m.cfg.Self && w.isNamed()
}

// markEnd returns the reason with which the VM's end is recorded.
func (w *wishing) markEnd(reason string) string {
	if r := ownership.ParseReason(reason); w.isCancelled() || r.Deleted || r.Released {
		return reason
	}
	return ownership.FormatRestart(w.m.stopped.restart, reason)
}

// findStart returns why the VM, which is off, is to be started, or "".
func (w *wishing) findStart() string {
	m := w.m
	isGone := m.owner.IsDeleted() || m.owner.ReleasedBy() != ""
	// During a rollback, this host may wait in Idle without a QEMU, because something holds the
	// VM's start back (waitHeld, see idle.go).
	awaitsRollback := m.state == Idle && m.idle.wait == waitHeld && m.qemu.isGone() && restart.IsRollback(w.Why)
	// A VM that is at rest without a recorded end is off because its QEMU has kept dying.
	isOff := m.owner.Record.Ended || w.isAtRest() || awaitsRollback
	switch {
	case w.isCancelled(), !m.owner.Known, isGone:
	case w.isOwn() && isOff:
		return w.Why
	default:
		return m.owner.RestartsAfter()
	}
	return ""
}

// hasImages reports whether a start from the images here loses nothing.
func (w *wishing) hasImages() bool { return w.m.disks.Judge().Lost == "" }

// isChosen reports whether the VM was shut down because a person has chosen the images here. A
// start for that wish keeps the other hosts' images. Only the person's request itself gives them up
// (see selection.finish).
func (w *wishing) isChosen() bool {
	return w.isOwnChoice(w.Wish) && w.findStart() == restart.Choice
}

// isChoiceRecorded reports whether the record has the start for a choice of the images here, and
// the VM has not booted yet. Until the boot, only the wish overrules the note that those images are
// outdated.
func (w *wishing) isChoiceRecorded(x restart.Wish) bool {
	r := &w.m.owner.Record
	return w.isOwnChoice(x) && w.isNamed() && r.Secondary == "" && !r.Ended
}

// refuseStart returns why a start for the wish may no longer go ahead, or "". Only the starts for a
// rollback and for a choice are forced, because a person has named their images.
func (w *wishing) refuseStart(a Ask) string {
	switch {
	case !a.Wished, w.isChosen():
	case w.findStart() == "":
		return "the VM is no longer to be started"
	case !w.hasImages() && (!a.Force || !w.isNamed()):
		return w.m.forceStartHint()
	}
	return ""
}

// isUndecided reports whether another host may still start the VM although the restart was
// cancelled. That is so while the record still has the restart mark, or while the other host has
// yet to record the VM's end (stopped.await).
func (w *wishing) isUndecided() bool {
	m := w.m
	return w.isCancelled() && !m.owner.WitnessDown && (m.owner.RestartsAfter() != "" || m.stopped.await)
}

// isOff reports whether the VM was shut down under the present record, which does not say so yet.
// This host's own claim may have raised the record's generation by one since the shutdown.
func (w *wishing) isOff() bool {
	r := &w.m.owner.Record
	isOwnClaim := w.Host == w.m.cfg.Self && w.isNamed() && r.Generation == w.Generation+1
	return w.isStoredShutdown() && !r.Ended && (r.Generation == w.Generation || isOwnClaim)
}

const unrecordedEnd = "the VM was shut down while the witness did not answer"

// advance runs after every event. It stores a shutdown that the witness cannot record, drops a wish
// that is void or fulfilled, and takes the next step of an open wish.
func (w *wishing) advance() {
	m, r := w.m, &w.m.owner.Record
	cannotRecord := m.stopped.record && m.owner.WitnessDown
	// The VM is off, no start is to follow, and the witness cannot record that. A cancelled wish
	// keeps the VM off instead, unless there is such a wish already.
	if isForGood := m.stopped.restart == ""; w.isEndUnrecorded() && cannotRecord && isForGood && !w.isOff() {
		w.Wish = restart.Wish{Rev: w.Rev + 1, Stage: restart.Cancelled, Generation: r.Generation, Why: restart.Shutdown, Host: m.cfg.Self}
	}
	if w.Stage == 0 && w.told == (restart.View{}) && m.owner.RestartsAfter() == "" {
		return // there is no wish, none was reported, and the record has no restart mark
	}
	m.clock.clear(timerWish)
	w.Wish = w.dropVoid(w.Wish)
	// While the VM has not ended, the wish follows the record's generation, so that a takeover or a
	// new secondary does not make the wish void.
	if hasCopy := !r.Ended && (w.isNamed() || r.Secondary == m.cfg.Self); w.IsOpen() && m.owner.Known && hasCopy {
		w.Generation = max(w.Generation, r.Generation)
	}
	if w.isChoiceRecorded(w.Wish) {
		if m.qemu.id != 0 { // the launch has saved the choice in the ledger of the images
			w.finish()
		}
	} else if wasDue := w.told.Phase == restart.Due && w.Rev == w.told.Wish.Rev; wasDue && !r.Ended && w.findStart() == "" {
		w.finish() // a start that needed no new record
	}
	w.amendRecord()
	w.publishView()
	// The primary's host shuts the VM down, unless it is leaving or a shutdown is under way.
	if w.isEnding() && m.shutdown.isPrimary() && !w.isLeaving() && !m.clock.isSet(timerGrace) {
		w.advanceShutdown()
		w.publishView()
	}
}

// advanceShutdown takes the next step of the shutdown. A host that takes over begins the shutdown
// again, because its copy may be from before the press of the power button.
func (w *wishing) advanceShutdown() {
	m, now := w.m, w.m.clock.now
	if w.begun != w.Rev {
		w.begun, w.until, w.press, w.repeat = w.Rev, now+w.Grace, now, 0
	}
	// A reboot only presses the power button. Any other restart also prepares the VM for that, and
	// ends a VM that has crashed (shutdown.go).
	onlyPresses := w.Orderly && w.Why == restart.Reboot
	switch {
	case restart.IsRollback(w.Why) && w.Host != m.cfg.Self:
		// Only the host that took the request has the disks for the rollback.
		w.Stage = restart.Await
		m.out.emit(Note{Text: "the VM has left host " + w.Host + " during " + w.Why + ", and keeps its present disks"})
		return
	case !onlyPresses && m.qemu.id == 0:
		// There is no QEMU, as after a power cut. The VM need not boot only to shut down.
		m.stopVM("ended for " + w.Why)
		return
	case !onlyPresses:
		m.shutdown.end(w.Grace, w.Orderly, "ended for "+w.Why)
		return
	case now >= w.press && m.qemu.isActive() && !m.qemu.isBeingFreed():
		w.repeat = min(max(2*w.repeat, firstPressRepeat), lastPressRepeat)
		w.press = now + w.repeat
		m.out.emit(PowerDown{})
	}
	switch {
	case now >= w.until:
		w.noteLate()
	case w.press > now:
		m.clock.set(timerWish, min(w.press, w.until)-now)
	default:
		m.clock.set(timerWish, w.until-now)
	}
}

// noteLate ends the wish's shutdown, whose grace period is over. It reports whether the wish had a
// shutdown under way.
func (w *wishing) noteLate() bool {
	if !w.isEnding() || w.begun != w.Rev {
		return false
	}
	w.Stage = restart.Await
	w.m.out.emit(Note{Text: "the VM has not shut down for " + w.Why + " within " + w.Grace.String() + "; if it does so soon, it is started again"})
	return true
}

// amendRecord adds or removes the restart mark in a record that has the VM's end already.
func (w *wishing) amendRecord() {
	m, r := w.m, w.m.owner.Record
	if !w.isAtRest() || !r.Ended || m.owner.WitnessDown || m.owner.MustReread {
		return
	}
	if why := w.findStart(); why != m.owner.RestartsAfter() {
		next, a := r, Swap{Op: m.out.newOp()}
		next.Reason = clip(ownership.FormatRestart(why, identity.StripMark(r.Reason))) + identity.CarryMark(identity.Record(r))
		a.Prev, a.Next = m.owner.BeginSwap(a.Op, next)
		m.out.emit(a)
		m.stopped.settled = false
	}
}

// buildView returns where the restart stands on this host. It returns the phase Off in place of
// Due, which publishView decides.
func (w *wishing) buildView() restart.View {
	m, why := w.m, w.findStart()
	v := restart.View{Wish: w.Wish, Why: w.Why}
	switch {
	case !m.owner.Known:
		v.Phase, v.Why = restart.Unknown, m.owner.RestartsAfter()
	case why != "":
		v.Phase, v.Why = restart.Off, why
	case w.isCancelled():
		v.Why = ""
	case w.isEndUnrecorded() && m.stopped.restart != "":
		v.Phase, v.Why = restart.Off, m.stopped.restart
	case w.isEnding(), w.Stage != 0 && w.begun == w.Rev && m.clock.isSet(timerGrace):
		v.Phase = restart.Ending
	case w.isActive():
		v.Phase = restart.Late
	default:
		v.Why = ""
	}
	return v
}

// publishView reports what has changed to the driver and to the other hosts.
func (w *wishing) publishView() {
	m, v := w.m, w.buildView()
	claims, due := w.chooseHost()
	if due {
		v.Phase = restart.Due
	}
	if claims != w.claims || v.Wish != w.told.Wish {
		w.claims = claims
		m.sendStatus()
	}
	if v != w.told {
		w.told = v
		m.out.emit(Wished{v})
	}
}

// chooseHost reports whether this host claims the start of the VM, and whether it is to start the
// VM now. The host that ran the VM last comes first. Any other host waits until no host has claimed
// the start for a while. If two hosts try, the swap of the record decides between them.
func (w *wishing) chooseHost() (claims, due bool) {
	m, now, why := w.m, w.m.clock.now, w.findStart()
	if why == "" || m.selection.step != selectNone {
		w.unclaimed, w.failures = 0, 0
		return w.Stage != 0 && m.selection.step != selectNone, false
	}
	// A person has named the images here, by a rollback or a choice, so they may be outdated.
	hasNamedImages := w.isNamed() && restart.IsRollback(why) || w.isChosen()
	mayStart := !w.isLeaving() && !m.owner.WitnessDown && (w.isNamed() || !m.maint.on)
	canStart := mayStart && (hasNamedImages || w.hasImages())
	isFirst := w.isNamed() && !m.drain.on && why != restart.Choice
	claims = canStart && (hasNamedImages || isFirst)
	// The wait begins again for as long as another host announces the start.
	if w.unclaimed == 0 || slices.ContainsFunc(m.peers.order, func(name string) bool { s := m.peers.lastStatus(name); return s != nil && s.Restarts }) {
		w.unclaimed = max(now, 1)
	}
	// The waits come from Config. By default, SwitchWait is 5 s, AdoptWait 2 s, and TakeoverWait 30
	// s. A host that claims the start waits only for the other hosts' statuses, and for at most
	// AdoptWait.
	at := w.unclaimed + m.cfg.SwitchWait // from when this host may start the VM
	switch {
	case claims && m.peers.haveAllReported():
		at = 0
	case claims: // another host may know of a shutdown, or have better images
		at = m.idle.startedAt + m.cfg.AdoptWait
	case restart.IsRollback(why):
		// A start here undoes the rollback, so wait longer for the other host's colod.
		at = w.unclaimed + m.cfg.TakeoverWait
	case m.drain.on: // a drained host lets the others go first
		at += m.cfg.SwitchWait
	}
	// No timer is set, because the polls of the record advance the clock. A host that keeps failing
	// withdraws its claim, so that the other hosts can try.
	return claims && w.failures < yieldAfter, canStart && now >= at && (w.isAtRest() || !m.owner.Record.Ended)
}
