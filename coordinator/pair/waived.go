package pair

// A speaker whose secondary is lost has to win the record before it speaks alone, as the secondary may win it too. A
// secondary that is only leaving can do better than to be lost: once its VM has ended, it says that it has not claimed the
// record, and will not. A record that names the two of them can then be changed by the speaker alone, which goes on
// although the arbiter does not answer. docs/dev/arbitration.md has the whole argument.
//
// It holds for one session. The next one begins only after the record has been won, as a node that runs a secondary may
// claim what names it.

// waive notes that the session ends here without a claim. It is called before the session is forgotten.
func (m *Machine) waive() {
	if m.session != "" && m.role == Secondary && m.state != Claiming {
		m.waived = m.session
		m.saveDisksCurrent(0)
	}
}

// waiver is the session that is over here for good: not before its VM has ended.
func (m *Machine) waiver() string {
	if m.state != Standby || m.vm.id != 0 || m.vm.ending != 0 || m.vm.launching != 0 || m.disks.SaveOp != 0 {
		return ""
	}
	return m.waived
}

// letSecondaryGo has the secondary end, as this colod is to end and cannot write the record: once that has been waived the guest
// can go on alone, also without colod. It reports whether that was begun now.
func (m *Machine) letSecondaryGo() bool {
	speaker := m.role == Speaker && (m.state == Protected || m.state == Checkpointing || m.state == Claiming && m.claiming.session != "")
	if m.peers.askedToEnd || !speaker || m.handover.on || !m.vm.isActive() {
		return false
	}
	to := m.Partner()
	if m.state == Claiming {
		to = m.claiming.node
	}
	if s := m.peers.lastStatus(to); s == nil || !s.Waives {
		return false
	}
	m.peers.askedToEnd = true
	if m.state != Claiming {
		m.toClaiming(claim{how: Released}, m.quitWhy+continuesAlone)
	}
	if m.state != Claiming { // there was nothing to be claimed
		return false
	}
	m.out.warn("the witness does not answer, so host " + m.claiming.node + " is asked to end its copy. The VM then keeps running here without colod")
	m.peers.send(m.claiming.node, Abort{Session: m.claiming.session, Reason: m.quitWhy + continuesAlone})
	m.clock.set(timerQuit, 2*m.cfg.QuitWait)
	return true
}
