package pair

import "colod/coordinator/pair/internal/ownership"

// switchingState handles Switching.
type switchingState struct {
	m     *Machine
	fault string // what is wrong with the local VM; "" if the change of roles is planned
}

// handleEvent waits for the other node to win the record, and takes the guest back if it does not.
// The local VM is kept until that node serves clients, because it gives the record back if its VM
// dies before.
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
			if m.owner.Record.Speaker == ev.From && m.peers.isServing(msg) {
				m.toFenced("the VM runs on host " + ev.From)
			}
		case PeerVMDied:
			if msg.Session == m.session {
				st.takeBack("QEMU on host " + m.with + " ended: " + msg.Reason)
			}
		case Refused:
			if msg.Session == m.session {
				st.takeBack("host " + m.with + " refused to take over: " + msg.Reason)
			}
		}
	case PeerUp:
		st.requestTakeover()
	case PeerDown:
		if st.fault == "" {
			st.takeBack("host " + m.with + " is lost: " + ev.Reason)
		}
	case restarted:
		st.takeBack("colod on host " + m.with + " was started again")
	case VMDied:
		m.handOver("QEMU on this host died: "+ev.Reason, "its QEMU died: "+ev.Reason)
	case VMShutdown:
		m.speakerShutdown(ev)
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
			st.takeBack("host " + m.with + " did not take over in " + m.cfg.SwitchWait.String())
		case timerPoll:
			m.readRecord()
			m.clock.set(timerPoll, m.cfg.RecordPoll)
		}
	}
}

// requestTakeover asks the other node to take over. It may be repeated.
func (st *switchingState) requestTakeover() {
	m := st.m
	why := st.fault
	if why == "" {
		why = m.planner.whyGiven("switchover")
	}
	m.peers.send(m.with, HandOver{Session: m.session, Generation: m.owner.Record.Generation, Reason: why, Paused: st.fault == ""})
	m.clock.set(timerPhase, m.cfg.SwitchWait)
}

// prefersOtherCopy reports whether the guest is not to be taken back yet, because the local VM is
// faulty and the other node has a copy.
func (st *switchingState) prefersOtherCopy() bool {
	s := st.m.peers.lastStatus(st.m.with)
	return st.fault != "" && s != nil && s.HasVM
}

// followRecord leaves Switching if the record shows the outcome.
func (st *switchingState) followRecord() {
	m := st.m
	switch {
	case m.owner.Record.Ended:
		m.toStopped(m.owner.Record.Reason, stopEnd)
	case m.owner.Record.Speaker == m.cfg.Self && m.owner.Record.Standby == "":
		m.vm.resumeWhenFreed = true
		reason := "host " + m.with + " gave the VM back: " + ownership.ParseReason(m.owner.Record.Reason).Text
		m.cut()
		m.toPromoting(promoteFree, Released, reason)
	case m.owner.Record.Speaker == m.cfg.Self:
	case m.owner.Record.Speaker != m.with || !m.peers.isUp(m.with) && !m.keeps():
		m.toFenced("the VM runs on host " + m.owner.Record.Speaker)
	case !m.peers.isUp(m.with):
		m.keep()
	default:
		if said := m.peers.lastStatus(m.with); said != nil && m.peers.isServing(*said) { // it said so before the record was read
			m.toFenced("the VM runs on host " + m.with)
			return
		}
		m.reason = "host " + m.with + " has won and is about to take over"
	}
}

// takeBack claims the record for this node, and resumes its paused VM. If the other node has won
// the record meanwhile, the VM is kept until that node serves clients.
func (st *switchingState) takeBack(reason string) {
	m := st.m
	if m.keeps() {
		m.keep()
		return
	}
	if m.owner.Record.Speaker != m.cfg.Self {
		m.toFenced("host " + m.owner.Record.Speaker + " is the primary now; " + reason)
		return
	}
	m.vm.resumeWhenFreed = true
	m.choice.demote(m.with)
	reason += ": the VM continues here"
	if st.fault != "" {
		reason += ", although " + st.fault
	}
	m.toClaiming(claim{how: Released, still: true}, reason)
}
