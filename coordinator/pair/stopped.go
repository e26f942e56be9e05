package pair

import (
	"colod/coordinator/arbiter"
	"colod/coordinator/pair/internal/ownership"
)

// stopMode is what has to be done on the way to Stopped.
type stopMode uint8

const (
	stopKeep   stopMode = iota // nothing: the record says so already, or is left as it is
	stopEnd                    // the VM here is ended
	stopRecord                 // the VM here is ended and the record says that the guest is
)

// stoppedState handles Stopped.
type stoppedState struct {
	m *Machine
	stopping

	deleting bool // the end that is under way is a deletion
	forgot   bool // Forget was emitted for it
}

// stopping is the progress of one stay in Stopped.
type stopping struct {
	record   bool   // the record has still to be written
	await    bool   // the other node is to write into the record that the guest was ended
	starting bool   // an operator's start is being recorded
	settled  bool   // nothing is under way
	asked    *Ask   // an operator's start that waits for a look at the record
	letGo    bool   // the VM here is not ended: it gets its network, and then runs on without colod
	restart  string // why a start is to follow this end; "" = none does
	wished   bool   // the start that is being recorded is for a restart
	gen      uint64 // of the record when the guest was ended, or that said so last
}

// isReleasingVM reports whether the local VM is to keep running without colod.
func (st *stoppedState) isReleasingVM() bool {
	return st.m.state == Stopped && st.letGo && st.m.vm.id != 0
}

// toStopped: the guest is not to run here, or not by colod.
func (m *Machine) toStopped(reason string, mode stopMode) {
	restart := m.wish.look().Why
	m.clock.clear(timerGrace)
	if mode == stopRecord && m.vm.id != 0 {
		if m.state == Claiming {
			m.cfg.Identity.Cut()
		}
		m.cfg.Identity.End()
	}
	if m.role == Speaker && m.session != "" && m.vm.id != 0 {
		m.out.emit(HoldAll{}) // after the cut, the guest confirms writes that the other host lacks
	}
	m.cut()
	if m.stopped.deleting {
		reason, mode = ownership.FormatDeleted(reason), stopRecord
	}
	m.stopped.stopping = stopping{record: mode == stopRecord, await: mode == stopEnd && !m.owner.Record.Ended, letGo: mode != stopRecord && m.owner.IsReleasedHere(), gen: m.owner.Record.Generation}
	if mode != stopKeep {
		m.stopped.restart = restart
	}
	m.become(Stopped, NoRole, reason)
	if !m.path.muted || m.stopped.isReleasingVM() {
		m.mute()
	}
	if (m.vm.id != 0 || m.vm.launching != 0) && m.vm.ending == 0 && !m.stopped.isReleasingVM() {
		m.endVM() // one that is being launched too: this comes after it
	}
	m.stopped.recordEnd()
	m.clock.set(timerPoll, m.cfg.RecordPoll)
	m.stopped.answerIfSettled()
}

// recordEnd writes the guest's end into the record, which allows the other node to start it. It
// waits until no output can leave this node. A VM that is being adopted has its own network until
// it is ended.
func (st *stoppedState) recordEnd() {
	m := st.m
	if r := m.owner.Record; r.Exists() && !r.Ended && r.Speaker != m.cfg.Self && r.Standby != m.cfg.Self {
		return // the guest went to another node meanwhile, and is not ended there: see reconcileRecord
	}
	if st.record && m.owner.SwapOp == 0 && !m.owner.MustReread && (m.path.muted && m.vm.launching == 0 || m.vm.isGone()) {
		m.swapRecord(arbiter.Record{Speaker: m.cfg.Self, Ended: true}, m.wish.markEnd(m.reason))
	}
}

// handleEvent completes the guest's end, and polls the record.
func (st *stoppedState) handleEvent(ev Event) {
	m := st.m
	switch ev := ev.(type) {
	case VMGone:
		if ev.Err != "" && st.isReleasingVM() {
			m.out.warn("QEMU on this host cannot be released: " + ev.Err)
			m.clock.set(timerRetry, m.cfg.RetryMin)
			return
		}
		if ev.Err != "" {
			m.out.warn("QEMU on this host does not end: " + ev.Err)
			m.endVM()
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
			if st.isReleasingVM() {
				what = "the VM's network cannot be given back to it: "
			}
			m.out.warn(what + ev.Err)
			m.clock.set(timerRetry, m.cfg.RetryMin)
			return
		}
		if st.isReleasingVM() && m.vm.ending == 0 { // only now: the next colod finds the VM, and with it the network that it may have to give away
			m.endVM()
		}
		st.recordEnd()
	case Swapped:
		st.handleSwap(ev)
	case RecordRead:
		st.handleRead(ev)
		if a := st.asked; a != nil && m.state == Stopped {
			st.asked = nil
			st.answerIfSettled()
			if !m.selection.forwardStart(*a) { // the images here are judged with the record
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
// when the guest was ended.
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
		// The end was recorded meanwhile, by the other node: it is what is to be undone.
		m.swapRecord(arbiter.Record{Speaker: m.cfg.Self}, "started by an operator")
	case m.owner.Record.Speaker == m.cfg.Self:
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
		if m.owner.Record.Speaker == m.cfg.Self && !m.owner.Record.Ended {
			m.toPromoting(promoteLaunch, Alone, "started by an operator")
			return
		}
		m.requests.answerStart("the ownership record could not be written")
	}
	st.reconcileRecord()
}

// reconcileRecord records the end if that is still to do, or leaves Stopped if the guest has run on
// another node.
func (st *stoppedState) reconcileRecord() {
	m := st.m
	switch {
	case m.owner.Record.Ended && st.deleting && !m.owner.IsDeleted():
		st.recordEnd()
	case m.owner.Record.Ended && m.owner.Record.Generation > st.gen+1 && m.owner.Record.Speaker != m.cfg.Self && m.vm.id == 0 && m.vm.ending == 0:
		m.toStandby("the VM has run on host " + m.owner.Record.Speaker + " since it was stopped here") // the disks here are older: a move has that noted
	case m.owner.Record.Ended:
		st.record, st.deleting, st.gen, st.restart = false, false, m.owner.Record.Generation, ""
	case m.owner.Record.Speaker != m.cfg.Self && m.owner.Record.Exists():
		st.record = false
		if m.vm.id == 0 && m.vm.ending == 0 {
			m.toStandby("the VM runs on host " + m.owner.Record.Speaker)
		}
	default:
		if st.await && m.owner.Record.Speaker == m.cfg.Self {
			st.await, st.record = false, true // the other node cannot: it is for us
		}
		st.recordEnd()
	}
}

// answerIfSettled answers the requests to end the guest once nothing is in flight.
func (st *stoppedState) answerIfSettled() {
	m := st.m
	if m.owner.Record.Ended {
		st.await = false
	}
	st.settled = !st.await && m.vm.ending == 0 && m.vm.launching == 0 && m.owner.SwapOp == 0 && !st.record && !st.starting && m.vm.id == 0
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
	if why := st.startGuest(a); why != "" {
		st.m.requests.answerStart(why)
	}
}

// startGuest carries out an operator's start. It returns why it cannot, or "".
func (st *stoppedState) startGuest(a Ask) string {
	m := st.m
	switch {
	case m.owner.IsDeleted() && !a.On:
		return "the VM was deleted; start it with --create to create it again"
	case m.owner.ReleasedBy() != "" && !m.owner.IsReleasedHere() && !a.Force:
		return "host " + m.owner.Record.Speaker + " has released the VM, which may still run there without colod. A start here would make a second one; " +
			"take it back there (colod adopt), or, if it has ended, start the VM there, or here with --force"
	case m.wish.refuseStart(a) != "":
		return m.wish.refuseStart(a)
	case !st.settled:
		return "the VM is still being stopped; try again"
	case m.checkLocalImages(a) != "":
		return m.checkLocalImages(a)
	case m.owner.Record.Speaker == m.cfg.Self && !m.owner.Record.Ended:
		m.restarts = 0
		m.toPromoting(promoteLaunch, Alone, "started by an operator")
	case !m.owner.Record.Ended:
		return "the ownership record does not say that the VM was shut down: " + m.owner.Record.String()
	default:
		m.restarts = 0
		st.starting, st.settled, st.wished, st.restart = true, false, a.Wished, ""
		st.forgot, st.deleting = false, false
		m.swapRecord(arbiter.Record{Speaker: m.cfg.Self}, "started by an operator")
	}
	return ""
}

// Deleted reports whether the record says that the guest was ended for good.
func (m *Machine) Deleted() bool { return m.owner.IsDeleted() }

// askDelete ends the guest for good.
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

// endGuest ends the guest on both nodes on purpose.
func (m *Machine) endGuest(reason string) {
	if m.handover.down {
		m.handover.finishShutdown()
		return
	}
	m.peers.send(m.Partner(), PeerEnded{Generation: m.owner.Record.Generation, Reason: clip(reason)})
	m.toStopped(reason, stopRecord)
}
