package pair

import "colod/coordinator/pair/internal/ownership"

// This file handles the state Switching, in which the primary's host waits for a takeover that it
// has asked for.
//
// Terms and names from other files:
//   - m.owner has the newest known ownership record (package ownership). SwapOp is not 0 while a
//     write is in flight, and WitnessDown says that the witness does not answer.
//   - m.partner is the other host of the present session, which is one copy of the VM to a
//     secondary and the protection that follows.
//   - A handed-over QEMU is the paused former primary. It is kept until the new primary is known to
//     serve clients (kept.go).
//   - To claim is to try to write this host alone into the ownership record (claiming.go). still
//     keeps the VM paused meanwhile, and resumeWhenFreed resumes it once QEMU has left COLO.
//   - In Fenced, this host blocks the output of its own QEMU, and ends that QEMU.
//   - m.handover.on says that this host is shutting down (handover.go).
//   - The event restarted says that the other host's colod is a new process, which has lost the
//     session.

// switchingState handles Switching on the primary, which has asked the secondary to take over: in a
// switchover (planned.go), or because the local copy is faulty (remedy.go).
type switchingState struct {
	m     *Machine
	fault string // what is wrong with the local copy; "" if the change of roles is planned
}

// handleEvent waits for the other host to win the ownership record, and takes the VM back if that
// host does not. The local QEMU is kept until the other host serves clients, because that host
// gives the record back if its own QEMU dies before.
func (st *switchingState) handleEvent(ev Event) {
	m := st.m
	switch ev := ev.(type) {
	case RecordRead:
		if ev.Err == "" {
			st.followRecord()
		}
	case Received:
		switch msg := ev.Msg.(type) {
		case Status:
			if m.owner.Record.Primary == ev.From && m.peers.isServing(msg) {
				m.toFenced("the VM runs on host " + ev.From)
			}
		case PeerQEMUDied:
			if msg.Session == m.session {
				st.takeBack("QEMU on host " + m.partner + " ended: " + msg.Reason)
			}
		case Refused:
			if msg.Session == m.session {
				st.takeBack("host " + m.partner + " refused to take over: " + msg.Reason)
			}
		}
	case PeerUp:
		st.requestTakeover()
	case PeerDown:
		// A faulty copy is not taken back at once, because the other host may still take over.
		// timerPhase ends that wait.
		if st.fault == "" {
			st.takeBack("host " + m.partner + " is lost: " + ev.Reason)
		}
	case restarted:
		st.takeBack("colod on host " + m.partner + " was started again")
	case QEMUDied:
		m.handOver("QEMU on this host died: "+ev.Reason, "its QEMU died: "+ev.Reason)
	case VMShutdown:
		m.handlePrimaryShutdown(ev)
	case Quit:
		if !m.handover.on {
			st.takeBack(m.quitWhy)
		}
	case expired:
		switch ev.t {
		case timerPhase:
			if st.prefersOtherCopy() {
				st.requestTakeover()
				return
			}
			st.takeBack("host " + m.partner + " did not take over in " + m.cfg.SwitchWait.String())
		case timerPoll:
			m.readRecord()
			m.clock.set(timerPoll, m.cfg.RecordPoll)
		}
	}
}

// requestTakeover asks the other host to take over. It may be repeated.
func (st *switchingState) requestTakeover() {
	m := st.m
	why := st.fault
	if why == "" {
		why = m.planner.explainHandover("switchover")
	}
	m.peers.send(m.partner, HandOver{Session: m.session, Generation: m.owner.Record.Generation, Reason: why, Paused: st.fault == ""})
	m.clock.set(timerPhase, m.cfg.SwitchWait)
}

// prefersOtherCopy reports whether the VM is not to be taken back yet, because the local copy is
// faulty and the other host has a copy.
func (st *switchingState) prefersOtherCopy() bool {
	s := st.m.peers.lastStatus(st.m.partner)
	return st.fault != "" && s != nil && s.HasQEMU
}

// followRecord leaves Switching if the record shows the outcome.
func (st *switchingState) followRecord() {
	m := st.m
	switch {
	case m.owner.Record.Ended:
		m.toStopped(m.owner.Record.Reason, stopEnd)
	case m.owner.Record.Primary == m.cfg.Self && m.owner.Record.Secondary == "":
		m.qemu.resumeWhenFreed = true
		reason := "host " + m.partner + " gave the VM back: " + ownership.ParseReason(m.owner.Record.Reason).Text
		m.cutSession()
		m.toPromoting(promoteFree, Released, reason)
	case m.owner.Record.Primary == m.cfg.Self:
		// The other host has not won the record yet.
	case m.owner.Record.Primary != m.partner || !m.peers.isUp(m.partner) && !m.hasHandedOverQEMU():
		// A third host is the primary. Or the other host has won and is lost, and this host has no
		// handed-over QEMU to keep.
		m.toFenced("the VM runs on host " + m.owner.Record.Primary)
	case !m.peers.isUp(m.partner):
		// The other host has won and is lost, perhaps before it served clients (kept.go).
		m.keepHandedOverQEMU()
	default:
		// The other host's status may have come before the record was read.
		if status := m.peers.lastStatus(m.partner); status != nil && m.peers.isServing(*status) {
			m.toFenced("the VM runs on host " + m.partner)
			return
		}
		m.reason = "host " + m.partner + " has won and is about to take over"
	}
}

// takeBack claims the ownership record for this host, and resumes the paused VM. If the other host
// has won the record meanwhile, the local QEMU is kept until that host serves clients.
func (st *switchingState) takeBack(reason string) {
	m := st.m
	if m.hasHandedOverQEMU() {
		m.keepHandedOverQEMU()
		return
	}
	if m.owner.Record.Primary != m.cfg.Self {
		m.toFenced("host " + m.owner.Record.Primary + " is the primary now; " + reason)
		return
	}
	m.qemu.resumeWhenFreed = true
	m.choice.demote(m.partner)
	reason += ": the VM continues here"
	if st.fault != "" {
		reason += ", although " + st.fault
	}
	m.toClaiming(claim{how: Released, still: true}, reason)
}
