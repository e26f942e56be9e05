package pair

import "time"

// This file handles Unprotected, in which the VM runs on this host without a secondary. The host
// polls the ownership record, tries to protect the VM again, and restarts a QEMU that dies.
//
// Terms and names from other files:
//   - To protect the VM is to copy it to a secondary, which is also called a synchronisation
//     (syncing.go). timerRetry is the wait before the next attempt.
//   - m.choice is the state of the search for a secondary's host (chooser.go). Its restore asks for
//     protection even without AutoProtect, and permanentErr is a failure that no retry fixes.
//   - m.cfg.Outside says that hosts which the VM does not list may be chosen.
//   - m.forced says that this host is the primary without having won the record (force.go).
//   - m.planner carries out switchovers, failovers, moves and releases (planned.go). Its step is
//     planNone if none is under way.
//   - timerGrace is set while the VM is being shut down (shutdown.go).
//   - m.saving is set while the VM's memory is being saved for a snapshot.
//   - A start is held while something forbids a boot, such as maintenance. explainHeldStart says
//     why, and toHeld waits in Idle (maintenance.go).
//   - The stop mode says what is left to do on the way to Stopped: nothing (stopKeep), end QEMU
//     (stopEnd), or also write the end into the record (stopRecord).

// toUnprotected enters Unprotected: the VM runs here unprotected.
func (m *Machine) toUnprotected(reason string) {
	m.unprotectedAt = m.clock.now
	m.become(Unprotected, Primary, reason)
	m.clock.set(timerRetry, m.choice.backoff(m.promoting.how))
	m.scheduleRecordPoll()
	m.answerForce()
	m.confirmHandover()
	m.pauseNow()
	m.clock.set(timerHalt, haltWait) // QEMU may have sent a STOP that the earlier states ignored
	if m.crash.kind != "" {
		m.judgeSoon()
	}
	if m.planner.step == planFree { // a move or a release has dropped the secondary
		m.planner.continueUnprotected()
	}
}

// unprotectedPoll is how often a primary checks that the witness still has its ownership record.
const unprotectedPoll = 10 * time.Second

// scheduleRecordPoll sets the time of the next read of the ownership record. The time counts from
// the last read, so a failed attempt to protect the VM does not postpone the next read.
func (m *Machine) scheduleRecordPoll() {
	wait := m.owner.ReadAt + unprotectedPoll - m.clock.now
	if m.owner.MustReread {
		wait = 0
	}
	m.clock.set(timerPoll, max(0, wait))
}

// doubled returns d doubled n times, but at most limit.
func doubled(d, limit time.Duration, n int) time.Duration {
	for range n {
		if d *= 2; d >= limit {
			return limit
		}
	}
	return d
}

// stepUnprotected handles the events in Unprotected.
func (m *Machine) stepUnprotected(ev Event) {
	switch ev := ev.(type) {
	case Received, PeerUp:
		if !m.clock.isSet(timerRetry) {
			m.protectAgain()
		}
	case PeerDown:
		m.confirmHandover()
	case Chosen:
		if m.planner.step == planChoose {
			m.planner.handleChoice(ev)
			return
		}
		m.handleChosen(ev)
	case expired:
		switch ev.t {
		case timerRetry:
			if m.awaitsFormerPrimary() {
				m.clock.set(timerRetry, m.cfg.SettleWait/settleSteps)
			} else {
				m.protectAgain()
			}
		case timerPoll:
			m.readRecord()
			m.clock.set(timerPoll, unprotectedPoll)
		case timerGrace:
			m.graceOver()
		}
	case QEMUDied:
		m.handleLostQEMU(ev.Reason)
	case VMShutdown:
		m.handlePrimaryShutdown(ev)
	case RecordRead:
		m.checkRecordUnprotected(ev)
	case VMStopped, VMResumed:
		m.trackPause(ev)
	}
}

// protectAgain begins a synchronisation if it is wanted and possible now.
func (m *Machine) protectAgain() {
	switch {
	case !m.autoProtects(), m.planner.step != planNone, m.explainCannotProtect() != "":
	case m.clock.now < m.choice.starvedUntil && !m.handover.on:
		// This host gives QEMU too little time, and a copy would slow the VM further (sick.go). A
		// host that shuts down copies anyway, because the VM has to leave.
		m.replaceReason(NotProtected + m.choice.starved)
		m.sendStatus()
		m.clock.set(timerRetry, m.choice.starvedUntil-m.clock.now)
	default:
		m.choice.begin(false) // asks the driver for a host; false = no operator has asked
	}
}

// awaitsFormerPrimary reports whether a host may still be ending its QEMU after a takeover. A
// choice without that host would fail, or would take a host to which all disks must be copied. A
// host that reports such a QEMU gets more time, because freeing much memory takes seconds.
func (m *Machine) awaitsFormerPrimary() bool {
	limit := m.cfg.SettleWait
	if m.peers.isAnyEndingQEMU() {
		limit = m.cfg.SwitchWait
	}
	return m.promoting.how == TakeOver && m.clock.now-m.unprotectedAt < limit && !m.choice.areAllReady()
}

// autoProtects reports whether the VM is to be protected without being asked.
func (m *Machine) autoProtects() bool {
	return (m.cfg.AutoProtect || m.choice.restore) && m.choice.permanentErr == "" && !m.maint.on
}

// explainCannotProtect returns why a synchronisation cannot begin, or "".
func (m *Machine) explainCannotProtect() string {
	switch {
	case m.quit:
		return m.quitWhy
	case m.clock.isSet(timerGrace):
		return "the VM is being stopped"
	case m.planner.op == OpRelease:
		return "the VM is being released"
	case m.qemu.paused || m.qemu.pausing != 0 || m.qemu.keepPaused:
		return m.whyPaused()
	case m.qemu.migrating:
		return "another program is migrating the VM"
	case m.saving:
		return savingMemory
	case m.forced:
		return "the ownership record does not name this host yet"
	case m.cfg.Outside || len(m.peers.listReady()) > 0:
		return ""
	}
	return m.peers.explainNoneReady()
}

// handleLostQEMU handles the death of QEMU while no other host has a copy. The VM is started again,
// at most Config.MaxRestarts times in a row.
func (m *Machine) handleLostQEMU(reason string) {
	switch {
	case m.qemu.migrating:
		// The VM may run elsewhere now, and this host cannot find out.
		m.toStopped("QEMU died while another program migrated the VM: "+reason, stopRecord)
		return
	case m.explainHeldStart() != "":
		m.toHeld("QEMU died: " + reason)
		return
	}
	if m.clock.now-m.unprotectedAt > restartMemory {
		m.restarts = 0
	}
	m.restarts++
	if m.restarts > m.cfg.MaxRestarts {
		m.toStopped("QEMU died again and again: "+reason, stopKeep)
		return
	}
	m.toPromoting(promoteLaunch, Alone, "QEMU died, and no host has a copy; it is started again: "+reason)
}
