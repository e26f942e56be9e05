package pair

import "colod/coordinator/witness"

// This file handles the old primary's host at the end of a switchover. For a moment, the ownership
// record names only the new primary, and the old primary does not know yet whether the new one
// serves clients. If the new primary is lost in that moment, nobody can tell whether it has sent
// clients anything. So the old primary's QEMU is kept, paused, until the new primary reports that
// it serves clients, or the record changes. If neither happens, an operator decides.
//
// A mark in the record's reason names the host that has handed the VM over (HandedOverBy). To claim
// is to try to write this host alone into the record (claiming.go). In Fenced, this host ends its
// own QEMU. In Idle it has no role, and waits.

// hasHandedOverQEMU reports whether the local QEMU holds a VM that this host has handed over.
func (m *Machine) hasHandedOverQEMU() bool {
	return m.qemu.isActive() && m.owner.HandedOverBy() == m.cfg.Self
}

// keepHandedOverQEMU enters Idle with the paused QEMU, and waits for the host that has won the
// record.
func (m *Machine) keepHandedOverQEMU() {
	if m.session != "" {
		m.out.emit(HoldAll{})
	}
	m.cutSession()
	why, _ := m.idle.explainKeptQEMU()
	m.become(Idle, NoRole, why)
	m.idle.schedulePoll()
	m.idle.chooseState()
}

// awaitHandover keeps the QEMU of a VM that was handed over until the new primary serves clients.
func (st *idleState) awaitHandover() {
	m := st.m
	if s := m.peers.lastStatus(m.owner.Record.Primary); s != nil && m.peers.isServing(*s) {
		m.toFenced("the VM runs on host " + m.owner.Record.Primary)
		return
	}
	st.wait = waitServed
	m.reportWait(st.explainKeptQEMU())
	st.schedulePoll()
}

// explainKeptQEMU returns why the VM that was handed over stays paused, and whether an operator has
// to decide.
func (st *idleState) explainKeptQEMU() (why string, needsOperator bool) {
	m := st.m
	to := m.owner.Record.Primary
	switch {
	case !m.peers.isUp(to):
		return "host " + to + " should have taken over, but does not answer. The VM is paused here until it does. If host " + to + " is off, resume the VM here: colod failover " +
			m.cfg.VM + " --force", true
	case m.peers.hasNoQEMU(to):
		return "host " + to + " should have taken over, but has lost its copy of the VM. The VM is paused here. To resume it: colod failover " + m.cfg.VM +
			" --force. Anything that host " + to + " sent to clients in its last moment is then lost", true
	}
	return "host " + to + " has won and is about to take over", false
}

// continueKept handles an operator's decision to resume here the VM that was handed over. It
// returns why that is refused, or "".
func (m *Machine) continueKept(a Ask) string {
	if why := m.peers.explainRunningVM(); why != "" {
		return why
	}
	m.requests.add(a)
	m.qemu.keepPaused, m.qemu.resumeWhenFreed = false, true
	reason := "resumed by an operator: host " + m.owner.Record.Primary + " should have taken over, but was lost"
	// The claim overrules the record that names the other host, and QEMU stays paused until the
	// claim is won.
	m.toClaiming(claim{how: Released, still: true, against: m.owner.Record.Generation}, reason)
	if m.owner.WitnessDown && m.state == Claiming {
		m.force(promoteFree, Released, reason)
	}
	return ""
}

// confirmHandover runs on the new primary. If the host that handed the VM over is unreachable,
// confirmHandover writes the record again without the mark of the handover. That host then learns
// from the record that the VM runs here.
func (m *Machine) confirmHandover() {
	if from := m.owner.HandedOverBy(); from != "" && !m.peers.isUp(from) && !m.forced && m.owner.SwapOp == 0 {
		m.swapRecord(witness.Record{Primary: m.cfg.Self}, "the VM runs on host "+m.cfg.Self)
	}
}

// explainWait returns why a primary's host without a QEMU does not start the VM, and whether an
// operator has to decide.
func (st *idleState) explainWait() (why string, needsOperator bool) {
	m := st.m
	other := m.owner.OtherCopy()
	if m.isSecondaryWaiting() {
		return m.explainDiskChoice(), true
	}
	// Without a secondary in the record, the other host is the one that handed the VM over.
	if s := m.peers.lastStatus(other); m.owner.Record.Secondary == "" && s != nil && s.HasQEMU {
		return "host " + other + " has the VM, paused as it was handed over. To resume it: colod failover " + m.cfg.VM + " --force on host " + other +
			". To start it from the disks of host " + m.cfg.Self + " instead: colod start " + m.cfg.VM + " --force", true
	}
	return "the VM is not here, and is started again unless host " + other + " still has a running copy", false
}
