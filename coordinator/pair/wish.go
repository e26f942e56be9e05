package pair

import (
	"slices"
	"time"

	"colod/coordinator/internal/restart"
	"colod/coordinator/pair/internal/ownership"
	"colod/internal/site/identity"
)

// Wished is an event and an action. As an event, it brings a wish that an operator has made, or
// that the driver has kept or aged. As an action, it says that the view has changed: the driver
// stores the wish, and asks for the start when that is due.
type Wished struct{ View restart.View }

func (Wished) isEvent()  {}
func (Wished) isAction() {}

// wishing completes a restart on whichever host lives. The hosts share the wish by their statuses.
// The primary's host shuts the guest down, and records the end with a mark. From then on only the
// record counts: a host with the best images starts the guest, and a shutdown removes the mark.
type wishing struct {
	m *Machine
	restart.Wish

	told   restart.View // to the driver
	claims bool         // this host is the one to start the guest; told to the others

	begun         uint64        // revision of the wish for which this host has begun the shutdown
	until         time.Duration // end of the grace period of an orderly shutdown
	press, repeat time.Duration // when the power button is pressed next, and the wait before that
	unclaimed     time.Duration // since when no host is about to start the guest
	failures      int           // of this host's attempts to start it
}

// The conditions that the rules below are made of. The glossary has their words.

func (w *wishing) isCancelled() bool { return w.Stage == restart.Cancelled }

// isStoredShutdown reports whether the wish stands for a shutdown that the witness has not recorded.
func (w *wishing) isStoredShutdown() bool { return w.isCancelled() && w.Why == restart.Shutdown }

// isEnding reports whether the guest still has to be shut down for the wish.
func (w *wishing) isEnding() bool { return w.isActive() && w.Stage == restart.ShutDown }

// isNamed reports whether the record has this host as the one that runs the guest, or ran it last.
func (w *wishing) isNamed() bool { return w.m.owner.Record.Speaker == w.m.cfg.Self }

// isAtRest reports whether the guest is off here, and no change of the record is under way.
func (w *wishing) isAtRest() bool { return w.m.state == Stopped && w.m.stopped.settled }

// isLeaving reports whether colod or its host is about to end.
func (w *wishing) isLeaving() bool { return w.m.quit || w.m.handover.on }

// isOwnChoice reports whether a wish is a person's choice of the images here.
func (w *wishing) isOwnChoice(x restart.Wish) bool {
	return x.IsOpen() && x.Why == restart.Choice && x.Host == w.m.cfg.Self
}

// isEndUnrecorded reports whether the guest is off here, and the record says that it runs.
func (w *wishing) isEndUnrecorded() bool { return w.m.state == Stopped && !w.m.owner.Record.Ended }

// report returns the wish for a status.
func (w *wishing) report() *restart.Wish {
	if w.Stage == 0 {
		return nil
	}
	return new(w.Wish)
}

// dropVoid returns no wish for one that belongs to another run of the guest.
func (w *wishing) dropVoid(x restart.Wish) restart.Wish {
	if w.isChoiceRecorded(x) && x.Generation+2 == w.m.owner.Record.Generation {
		return x
	}
	if m := w.m; m.owner.Known && (x.Generation+1 < m.owner.Record.Generation || x.Generation > m.peers.newestGeneration()+1) {
		return restart.Wish{}
	}
	return x
}

// learn takes in a wish of the driver or of another host. A shutdown that is under way overrides it.
func (w *wishing) learn(x *restart.Wish) {
	if x == nil {
		return
	}
	w.Wish = restart.Merge(w.Wish, w.dropVoid(*x))
	for _, a := range slices.Concat(w.m.requests.pending, w.m.shutdown.held) {
		w.override(a)
	}
}

// override cancels the restart if an operator asks to end the guest, even if that is then refused.
func (w *wishing) override(a Ask) {
	if !a.Wished && (a.Op == OpStop || a.Op == OpDelete || a.Op == OpRelease) {
		w.cancel()
	}
}

func (w *wishing) cancel() {
	if w.IsOpen() || w.look().Why != "" {
		w.Stage, w.Generation = restart.Cancelled, max(w.Generation, w.m.owner.Record.Generation)
	}
}

// finish ends an open wish.
func (w *wishing) finish() {
	if w.IsOpen() {
		w.Stage = restart.Over
	}
}

// noteBoot ends a wish that a boot for any other reason fulfils too. It also ends a stored shutdown,
// because a start without the witness does not make that void by its generation.
func (w *wishing) noteBoot() {
	if w.isStoredShutdown() {
		w.Rev, w.Stage = w.Rev+1, restart.Over
	}
	if (!w.Changes || w.Stage == restart.Await) && !w.isChoiceRecorded(w.Wish) {
		w.finish()
	}
}

// isActive reports whether the wish is open, and no end of the guest has been recorded since it.
func (w *wishing) isActive() bool {
	r := &w.m.owner.Record
	return w.IsOpen() && (!r.Ended || r.Generation <= w.Generation)
}

// isOwn reports whether this host has taken the request, and has to bring the end about.
func (w *wishing) isOwn() bool {
	return w.isEnding() && w.Host == w.m.cfg.Self && w.isNamed()
}

// markEnd returns the reason with which the guest's end is recorded.
func (w *wishing) markEnd(reason string) string {
	if r := ownership.ParseReason(reason); w.isCancelled() || r.Deleted || r.Released {
		return reason
	}
	return ownership.FormatRestart(w.m.stopped.restart, reason)
}

// findStart returns why the guest, which is off, is to be started, or "".
func (w *wishing) findStart() string {
	m := w.m
	isGone := m.owner.IsDeleted() || m.owner.ReleasedBy() != ""
	awaitsRollback := m.state == Idle && m.idle.wait == waitHeld && m.vm.isGone() && restart.IsRollback(w.Why)
	isOff := m.owner.Record.Ended || w.isAtRest() || awaitsRollback // at rest without a record, it has kept dying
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

// isChosen reports whether the guest was shut down because a person has chosen the images here. A
// start for that wish gives up no other images: only the request itself does, so they are kept.
func (w *wishing) isChosen() bool {
	return w.isOwnChoice(w.Wish) && w.findStart() == restart.Choice
}

// isChoiceRecorded reports whether the record has the start for a choice of the images here, and the
// guest has not booted yet. Until then only the wish overrules the note that they are outdated.
func (w *wishing) isChoiceRecorded(x restart.Wish) bool {
	r := &w.m.owner.Record
	return w.isOwnChoice(x) && w.isNamed() && r.Standby == "" && !r.Ended
}

// refuseStart returns why a start for the wish may not go ahead any more, or "". Only a rollback and
// a choice come with force, because a person has named its images.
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

// isUndecided reports whether another host may still start the guest against a shutdown.
func (w *wishing) isUndecided() bool {
	m := w.m
	return w.isCancelled() && !m.owner.ArbiterDown && (m.owner.RestartsAfter() != "" || m.stopped.await)
}

// isOff reports whether the guest was shut down under the present record, which does not say so yet.
// This host's claim of the record may have arrived since.
func (w *wishing) isOff() bool {
	r := &w.m.owner.Record
	isOwnClaim := w.Host == w.m.cfg.Self && w.isNamed() && r.Generation == w.Generation+1
	return w.isStoredShutdown() && !r.Ended && (r.Generation == w.Generation || isOwnClaim)
}

const unrecordedEnd = "the VM was shut down while the witness did not answer"

// advance runs after every event.
func (w *wishing) advance() {
	m, r := w.m, &w.m.owner.Record
	cannotRecord := m.stopped.record && m.owner.ArbiterDown
	if isForGood := m.stopped.restart == ""; w.isEndUnrecorded() && cannotRecord && isForGood && !w.isOff() {
		w.Wish = restart.Wish{Rev: w.Rev + 1, Stage: restart.Cancelled, Generation: r.Generation, Why: restart.Shutdown, Host: m.cfg.Self}
	}
	if w.Stage == 0 && w.told == (restart.View{}) && m.owner.RestartsAfter() == "" {
		return
	}
	m.clock.clear(timerWish)
	w.Wish = w.dropVoid(w.Wish)
	if hasCopy := !r.Ended && (w.isNamed() || r.Standby == m.cfg.Self); w.IsOpen() && m.owner.Known && hasCopy {
		w.Generation = max(w.Generation, r.Generation)
	}
	if w.isChoiceRecorded(w.Wish) {
		if m.vm.id != 0 { // the launch has saved the choice in the ledger
			w.finish()
		}
	} else if wasDue := w.told.Phase == restart.Due && w.Rev == w.told.Wish.Rev; wasDue && !r.Ended && w.findStart() == "" {
		w.finish() // a start that needed no new record
	}
	w.amendRecord()
	w.tell()
	if w.isEnding() && m.shutdown.isPrimary() && !w.isLeaving() && !m.clock.isSet(timerGrace) {
		w.endGuest()
		w.tell()
	}
}

// endGuest takes the next step of the shutdown. A host that takes over begins it again, because its
// copy may be from before the press of the button.
func (w *wishing) endGuest() {
	m, now := w.m, w.m.clock.now
	if w.begun != w.Rev {
		w.begun, w.until, w.press, w.repeat = w.Rev, now+w.Grace, now, 0
	}
	switch {
	case restart.IsRollback(w.Why) && w.Host != m.cfg.Self:
		w.Stage = restart.Await
		m.out.emit(Note{Text: "the VM has left host " + w.Host + " during " + w.Why + ", and keeps its present disks"})
		return
	case !w.Orderly && m.vm.id == 0: // as after a power cut: it need not boot only to shut down
		m.endGuest("ended for " + w.Why)
		return
	case !w.Orderly:
		m.shutdown.end(w.Grace, "ended for "+w.Why)
		return
	case now >= w.press && m.vm.isActive() && !m.vm.isBeingFreed():
		w.repeat = min(max(2*w.repeat, firstPressRepeat), lastPressRepeat)
		w.press = now + w.repeat
		m.out.emit(PowerDown{})
	}
	switch {
	case now >= w.until:
		w.Stage = restart.Await
		m.out.emit(Note{Text: "the VM has not shut down for " + w.Why + " within " + w.Grace.String() + "; if it does so soon, it is started again"})
	case w.press > now:
		m.clock.set(timerWish, min(w.press, w.until)-now)
	default:
		m.clock.set(timerWish, w.until-now)
	}
}

// amendRecord adds or removes the mark of an end that is recorded already.
func (w *wishing) amendRecord() {
	m, r := w.m, w.m.owner.Record
	if !w.isAtRest() || !r.Ended || m.owner.ArbiterDown || m.owner.MustReread {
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

// look returns the view, with Off in place of Due.
func (w *wishing) look() restart.View {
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

// tell reports what has changed to the driver and to the other hosts.
func (w *wishing) tell() {
	m, v := w.m, w.look()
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

// chooseHost reports whether this host is the first to start the guest, and whether it is to do so
// now. The first is the one that ran it last. Any other waits until no host has claimed the start
// for a while. The swap of the record decides between two that try.
func (w *wishing) chooseHost() (claims, due bool) {
	m, now, why := w.m, w.m.clock.now, w.findStart()
	if why == "" || m.selection.step != selectNone {
		w.unclaimed, w.failures = 0, 0
		return w.Stage != 0 && m.selection.step != selectNone, false
	}
	hasNamedImages := w.isNamed() && restart.IsRollback(why) || w.isChosen()
	mayStart := !w.isLeaving() && !m.owner.ArbiterDown && (w.isNamed() || !m.maint.on)
	able := mayStart && (hasNamedImages || w.hasImages())
	isFirst := w.isNamed() && !m.drain.on && why != restart.Choice
	claims = able && (hasNamedImages || isFirst)
	if w.unclaimed == 0 || slices.ContainsFunc(m.peers.order, func(name string) bool { s := m.peers.lastStatus(name); return s != nil && s.Restarts }) {
		w.unclaimed = max(now, 1)
	}
	at := w.unclaimed + m.cfg.SwitchWait
	switch {
	case claims && m.peers.haveAllReported():
		at = 0
	case claims: // another host may know of a shutdown, or have better images
		at = m.idle.startedAt + m.cfg.AdoptWait
	case restart.IsRollback(why): // a start here undoes it, so a restart of colod there is waited for
		at = w.unclaimed + m.cfg.TakeoverWait
	case m.drain.on:
		at += m.cfg.SwitchWait
	}
	// The polls of the record bring the time. A host that keeps failing no longer holds the others back.
	return claims && w.failures < yieldAfter, able && now >= at && (w.isAtRest() || !m.owner.Record.Ended)
}
