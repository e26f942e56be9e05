package pair

import (
	"colod/coordinator/pair/internal/ownership"
	"colod/coordinator/witness"
)

// This file handles Stopped. The host blocks the VM's output, ends or releases QEMU, and writes the
// VM's end into the ownership record. It then polls the record, and carries out an operator's
// start.
//
// To release a VM is to let its QEMU keep running without colod (release.go). A swap is a
// compare-and-swap of the record, and each write raises the record's generation by one. A wish is a
// stored request to restart the VM (wish.go).
//
// Terms and names from other files:
//   - m.qemu is the local QEMU (local_qemu.go). Its id is 0 if there is none. Fields such as
//     launching and ending have the number of an action that is under way, or 0.
//   - m.owner has the newest known ownership record (package ownership). SwapOp is not 0 while a
//     write is in flight, and WitnessDown says that the witness does not answer.
//   - To mute is to block the VM's output. While QEMU is being released, mute gives the VM its
//     network back instead, and endQEMU leaves QEMU running.
//   - m.handover.on says that this host is shutting down. m.handover.down says that the VM is being
//     shut down for that, and is to start again with the host (handover.go).
//   - Forget is the action that removes what is stored of a deleted VM.

// stopMode is what has to be done on the way to Stopped.
type stopMode uint8

const (
	stopKeep   stopMode = iota // nothing: the record has the VM's end, or is left as it is
	stopEnd                    // end the QEMU here
	stopRecord                 // end the QEMU here, and write the VM's end into the record
)

// stoppedState handles Stopped.
type stoppedState struct {
	m *Machine
	stopping

	deleting bool // the end that is under way is a deletion
	forgot   bool // Forget was emitted for the deletion
}

// stopping is the progress of one stay in Stopped.
type stopping struct {
	record   bool   // the record has still to be written
	await    bool   // the other host is to write into the record that the VM was ended
	starting bool   // an operator's start is being recorded
	settled  bool   // nothing is under way
	asked    *Ask   // an operator's start that waits for a read of the record
	letGo    bool   // QEMU is not ended: it gets its network back, and keeps running without colod
	restart  string // why a start is to follow this end; "" if none is to follow
	wished   bool   // the start that is being recorded is for a restart
	// gen is the generation of the record when the VM was ended here, or of the last record that
	// had the VM's end.
	gen uint64
}

// isReleasingQEMU reports whether the local QEMU is to keep running without colod.
func (st *stoppedState) isReleasingQEMU() bool {
	return st.m.state == Stopped && st.letGo && st.m.qemu.id != 0
}

// toStopped enters Stopped: the VM is not to run here, or not under colod's control.
func (m *Machine) toStopped(reason string, mode stopMode) {
	restart := m.wish.buildView().Why
	m.clock.clear(timerGrace)
	if mode == stopRecord && m.qemu.id != 0 {
		if m.state == Claiming {
			// The output was blocked, so the disks' history notes writes that no client knows of.
			m.cfg.Identity.Cut()
		}
		m.cfg.Identity.End() // notes the shutdown in the history of the disks
	}
	if m.role == Primary && m.session != "" && m.qemu.id != 0 {
		m.out.emit(HoldAll{}) // after the cut, the VM confirms writes that the other host lacks
	}
	m.cutSession()
	if m.stopped.deleting {
		reason, mode = ownership.FormatDeleted(reason), stopRecord
	}
	// With stopEnd, this host waits for the record to show the end, unless it does already. QEMU is
	// let go only if the record says that this host has released it, and no end is to be written.
	m.stopped.stopping = stopping{record: mode == stopRecord, await: mode == stopEnd && !m.owner.Record.Ended, letGo: mode != stopRecord && m.owner.IsReleasedHere(), gen: m.owner.Record.Generation}
	if mode != stopKeep {
		m.stopped.restart = restart
	}
	m.become(Stopped, NoRole, reason)
	if !m.path.muted || m.stopped.isReleasingQEMU() {
		m.mute()
	}
	if (m.qemu.id != 0 || m.qemu.launching != 0) && m.qemu.ending == 0 && !m.stopped.isReleasingQEMU() {
		m.endQEMU() // also a QEMU that is being launched: EndQEMU follows its LaunchQEMU
	}
	m.stopped.recordEnd()
	m.clock.set(timerPoll, m.cfg.RecordPoll)
	m.stopped.answerIfSettled()
}

// recordEnd writes the VM's end into the ownership record, which allows the other host to start the
// VM. It waits until no output can leave this host.
func (st *stoppedState) recordEnd() {
	m := st.m
	if r := m.owner.Record; r.Exists() && !r.Ended && r.Primary != m.cfg.Self && r.Secondary != m.cfg.Self {
		return // the VM has moved to another host, and still runs there: see reconcileRecord
	}
	// After a failed swap (MustReread), the next poll has to show the record first.
	if st.record && m.owner.SwapOp == 0 && !m.owner.MustReread && st.isOutputBlocked() {
		m.swapRecord(witness.Record{Primary: m.cfg.Self, Ended: true}, m.wish.markEnd(m.reason))
	}
}

// isOutputBlocked reports whether no output of the VM can leave this host. A blocked data path is
// not enough during a launch, because a QEMU that is being adopted has its own network until it is
// ended.
func (st *stoppedState) isOutputBlocked() bool {
	m := st.m
	return m.path.muted && m.qemu.launching == 0 || m.qemu.isGone()
}

// handleEvent completes the VM's end, and polls the record.
func (st *stoppedState) handleEvent(ev Event) {
	m := st.m
	switch ev := ev.(type) {
	case QEMUGone:
		if ev.Err != "" && st.isReleasingQEMU() {
			m.out.warn("QEMU on this host cannot be released: " + ev.Err)
			m.clock.set(timerRetry, m.cfg.RetryMin)
			return
		}
		if ev.Err != "" {
			m.out.warn("QEMU on this host does not end: " + ev.Err)
			m.endQEMU()
			return
		}
		m.sendStatus()
		st.recordEnd()
		if st.await {
			m.rereadRecord()
		}
	case Muted:
		if ev.Err != "" {
			what := "the VM's output cannot be blocked: "
			if st.isReleasingQEMU() {
				what = "the VM's network cannot be given back to it: "
			}
			m.out.warn(what + ev.Err)
			m.clock.set(timerRetry, m.cfg.RetryMin)
			return
		}
		// QEMU is forgotten only after it has its network back. If colod dies before, the next
		// colod still finds QEMU, and can give the network back.
		if st.isReleasingQEMU() && m.qemu.ending == 0 {
			m.endQEMU()
		}
		st.recordEnd()
	case Swapped:
		st.handleSwap(ev)
	case RecordRead:
		st.handleRead(ev)
		if a := st.asked; a != nil && m.state == Stopped {
			st.asked = nil
			st.answerIfSettled()
			if !m.selection.forwardStart(*a) { // the images here are judged by the new record
				st.startOrRefuse(*a)
			}
		}
	case expired:
		switch ev.t {
		case timerPoll:
			m.readRecord()
			m.clock.set(timerPoll, m.cfg.RecordPoll)
		case timerRetry:
			m.mute()
		}
	}
	if m.state == Stopped {
		st.answerIfSettled()
	}
}

// handleSwap handles the outcome of a swap: for the end, for a start, or one that was in flight
// when the VM was ended.
func (st *stoppedState) handleSwap(ev Swapped) {
	m := st.m
	switch {
	case ev.Outcome != SwapWon && ev.Outcome != SwapLost:
		// The next poll reads the record.
	case !st.starting:
		st.reconcileRecord()
	case m.owner.Record.Ended && st.wished: // a shutdown on another host may have come first
		st.starting = false
		m.requests.answerStart("the ownership record has changed meanwhile")
		st.reconcileRecord()
	case m.owner.Record.Ended:
		// The other host has recorded the VM's end meanwhile. The start is meant to undo that end,
		// so the swap is repeated.
		m.swapRecord(witness.Record{Primary: m.cfg.Self}, "started by an operator")
	case m.owner.Record.Primary == m.cfg.Self:
		st.starting = false
		m.toPromoting(promoteLaunch, Alone, "started by an operator")
	default:
		st.starting = false
		m.requests.answerStart("the other host has changed the ownership record: " + m.owner.Record.String())
		st.reconcileRecord()
	}
}

// handleRead handles the result of a poll.
func (st *stoppedState) handleRead(ev RecordRead) {
	m := st.m
	if ev.Err != "" || m.owner.SwapOp != 0 {
		return
	}
	if st.starting {
		st.starting = false
		if m.owner.Record.Primary == m.cfg.Self && !m.owner.Record.Ended {
			m.toPromoting(promoteLaunch, Alone, "started by an operator")
			return
		}
		m.requests.answerStart("the ownership record could not be written")
	}
	st.reconcileRecord()
}

// reconcileRecord records the end if that is still to do, or leaves Stopped if the VM has run on
// another host.
func (st *stoppedState) reconcileRecord() {
	m := st.m
	switch {
	case m.owner.Record.Ended && st.deleting && !m.owner.IsDeleted():
		st.recordEnd()
	case m.owner.Record.Ended && m.owner.Record.Generation > st.gen+1 && m.owner.Record.Primary != m.cfg.Self && m.qemu.id == 0 && m.qemu.ending == 0:
		// The record is at least two writes further, so another host has started and ended the VM
		// since. The disks here are older now. The change of state causes that to be noted.
		m.toReady("the VM has run on host " + m.owner.Record.Primary + " since it was stopped here")
	case m.owner.Record.Ended:
		st.record, st.deleting, st.gen, st.restart = false, false, m.owner.Record.Generation, ""
	case m.owner.Record.Primary != m.cfg.Self && m.owner.Record.Exists():
		st.record = false
		if m.qemu.id == 0 && m.qemu.ending == 0 {
			m.toReady("the VM runs on host " + m.owner.Record.Primary)
		}
	default:
		if st.await && m.owner.Record.Primary == m.cfg.Self {
			// The other host cannot record the end, so this host does.
			st.await, st.record = false, true
		}
		st.recordEnd()
	}
}

// answerIfSettled answers the requests to end the VM once nothing is in flight.
func (st *stoppedState) answerIfSettled() {
	m := st.m
	if m.owner.Record.Ended {
		st.await = false
	}
	// Settled: no QEMU exists, is being launched or is being ended, and no write of the record is
	// in flight, due here, or expected from the other host.
	st.settled = !st.await && m.qemu.ending == 0 && m.qemu.launching == 0 && m.owner.SwapOp == 0 && !st.record && !st.starting && m.qemu.id == 0
	if !st.settled {
		return
	}
	m.requests.answer(OpStop, "")
	m.requests.answer(OpRelease, "")
	if m.owner.IsDeleted() {
		if !st.forgot {
			st.forgot = true
			m.out.emit(Forget{})
		}
		m.requests.answer(OpDelete, "")
	}
}

// startOrRefuse carries out an operator's start, or answers why it cannot.
func (st *stoppedState) startOrRefuse(a Ask) {
	if why := st.startVM(a); why != "" {
		st.m.requests.answerStart(why)
	}
}

// startVM carries out an operator's start. It returns why it cannot, or "".
func (st *stoppedState) startVM(a Ask) string {
	m := st.m
	switch {
	case m.owner.IsDeleted() && !a.On:
		return "the VM was deleted; start it with --create to create it again"
	case m.owner.ReleasedBy() != "" && !m.owner.IsReleasedHere() && !a.Force:
		return "host " + m.owner.Record.Primary + " has released the VM, which may still run there without colod. A start here would make a second one; " +
			"take it back there (colod adopt), or, if it has ended, start the VM there, or here with --force"
	case m.wish.refuseStart(a) != "":
		return m.wish.refuseStart(a)
	case !st.settled:
		return "the VM is still being stopped; try again"
	case m.checkLocalImages(a) != "":
		return m.checkLocalImages(a)
	case m.owner.Record.Primary == m.cfg.Self && !m.owner.Record.Ended:
		// No end was recorded, as when QEMU kept dying, so the record needs no change.
		m.restarts = 0
		m.toPromoting(promoteLaunch, Alone, "started by an operator")
	case !m.owner.Record.Ended:
		return "the ownership record does not say that the VM was shut down: " + m.owner.Record.String()
	default:
		m.restarts = 0
		st.starting, st.settled, st.wished, st.restart = true, false, a.Wished, ""
		st.forgot, st.deleting = false, false
		m.swapRecord(witness.Record{Primary: m.cfg.Self}, "started by an operator")
	}
	return ""
}

// Deleted reports whether the record says that the VM was ended for good.
func (m *Machine) Deleted() bool { return m.owner.IsDeleted() }

// askDelete ends the VM for good.
func (m *Machine) askDelete(a Ask) string {
	if m.state != Stopped {
		return m.askStop(a)
	}
	if by := m.owner.ReleasedBy(); by != "" && by != m.cfg.Self {
		return "host " + by + " has released the VM, which may still run there without colod; delete the VM there"
	}
	m.requests.add(a)
	if !m.owner.IsDeleted() {
		m.stopped.deleting = true
		m.reason = ownership.FormatDeleted(m.reason)
		m.stopped.record, m.stopped.await = true, false
		m.stopped.recordEnd()
	}
	m.stopped.answerIfSettled()
	return ""
}

// stopVM ends the VM on both hosts on purpose, without waiting for its operating system.
func (m *Machine) stopVM(reason string) {
	if m.handover.down {
		m.handover.finishShutdown()
		return
	}
	m.peers.send(m.Partner(), PeerEnded{Generation: m.owner.Record.Generation, Reason: clip(reason)})
	m.toStopped(reason, stopRecord)
}
