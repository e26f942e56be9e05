package pair

import "time"

// This file handles an operator's requests to pause, resume and reset the VM. It also follows what
// others do to the VM: a migration by another program, and a power-off that may be part of a
// reboot.
//
// Terms and names from other files:
//   - m.qemu.paused says that the VM is paused, keepPaused that an operator wants it paused, and
//     resumeWhenFreed that colod has paused it and resumes it when QEMU has left COLO. pausing and
//     resetting are not 0 while those actions are under way.
//   - m.requests.forward sends a request to the primary's host, and reports whether it could. add
//     and addForwarded keep a request for a later answer (requests.go).
//   - m.planner carries out switchovers, failovers, moves and releases (planned.go). Its step is
//     planNone if none is under way.
//   - m.syncing.step is how far the copy to a new secondary is (syncing.go). In syncArming its
//     first checkpoint is taken, and in syncRecording it is written into the ownership record.
//   - timerGrace is set while the VM is being shut down (shutdown.go).
//   - m.saving is set while the VM's memory is being saved for a snapshot.
//   - m.qemu.halt is set if QEMU has paused the VM without being asked, as at a disk error
//     (halted.go).

// askPause handles a request to pause the VM. It returns why it cannot, or "".
func (m *Machine) askPause(a Ask) string {
	switch {
	case m.role == Primary && (m.state == Unprotected || m.state == Protected || m.state == Checkpointing || m.state == Syncing):
		switch {
		case m.clock.isSet(timerGrace):
			return beingShutDown
		case m.qemu.paused && !m.syncing.mayPauseVM():
			// The VM is paused already, and not by a copy, which would resume it.
			m.qemu.keepPaused = true
			m.requests.reply(a, "")
			m.sendStatus()
		case m.planner.step != planNone:
			return "a switchover is under way"
		case m.saving:
			return savingMemory
		default:
			m.requests.add(a)
			m.qemu.keepPaused = true
			m.pauseNow()
		}
	case m.role != Primary && m.requests.forward(a):
		m.requests.addForwarded(a)
	default:
		return m.explainBusy()
	}
	return ""
}

// pauseNow pauses the VM if an operator wants it paused. It does so only in a state in which
// nothing else would resume the VM.
func (m *Machine) pauseNow() {
	// A copy, a checkpoint, a planned change of roles and the end of COLO after a broken session
	// (unusable) may all resume the VM.
	if m.qemu.keepPaused && !m.qemu.paused && m.qemu.pausing == 0 && m.role == Primary && m.unusable == "" &&
		(m.state == Unprotected || m.state == Protected && m.planner.step == planNone) {
		m.qemu.pausing = m.out.newOp()
		m.out.emit(PauseVM{Op: m.qemu.pausing})
	}
}

// handlePauseResult handles the result of pauseNow.
func (m *Machine) handlePauseResult(ev VMPaused) {
	if ev.Err != "" {
		m.qemu.keepPaused = false
		m.out.warn("the VM cannot be paused: " + ev.Err)
		m.requests.answer(OpPause, "the VM cannot be paused: "+ev.Err)
		m.checkpointNow()
		return
	}
	m.qemu.paused = true
	m.requests.answer(OpPause, "")
	m.sendStatus()
}

// askCont handles a request to resume the VM. It returns why it cannot, or "".
func (m *Machine) askCont(a Ask) string {
	switch {
	case m.role == Primary && (m.state == Unprotected || m.state == Protected || m.state == Checkpointing || m.state == Syncing):
		m.qemu.keepPaused = false
		if m.qemu.pausing == 0 {
			m.requests.answer(OpPause, "the VM is being resumed")
		}
		if !m.qemu.paused && m.qemu.pausing == 0 {
			m.requests.reply(a, "")
			m.sendStatus()
			return ""
		}
		m.requests.add(a)
		m.qemu.resume()
	case m.role != Primary && m.requests.forward(a):
		m.requests.addForwarded(a)
	default:
		return m.explainBusy()
	}
	return ""
}

// handleResumeResult handles the result of ContVM. QEMU's event RESUME may have arrived before.
func (m *Machine) handleResumeResult(ev VMContinued) {
	if ev.Err != "" {
		m.out.warn("the VM cannot be resumed: " + ev.Err)
		m.requests.answer(OpCont, "the VM cannot be resumed: "+ev.Err)
		return
	}
	m.resumed()
	m.requests.answer(OpCont, "")
	m.sendStatus()
}

// resumed notes that a paused VM runs again. A protected primary then takes a checkpoint, which
// makes both copies equal.
func (m *Machine) resumed() {
	if !m.qemu.paused {
		return
	}
	m.qemu.paused = false
	// Whoever resumes the VM ends an operator's pause. Only QEMU's own resume during a copy does
	// not.
	m.qemu.keepPaused = m.qemu.keepPaused && m.syncing.mayPauseVM()
	switch {
	case m.role != Primary:
	case m.state == Protected || m.state == Checkpointing:
		m.requestCheckpoint("paused")
	case m.state == Unprotected && !m.clock.isSet(timerRetry):
		m.protectAgain()
	}
}

// Paused reports whether somebody has paused the VM here. The pause of a switchover does not count,
// nor does the pause that QEMU itself makes at the end of the first copy.
func (m *Machine) Paused() bool {
	byQEMU := m.state == Syncing && !m.qemu.keepPaused && !m.qemu.halt.paused
	return m.qemu.id != 0 && m.qemu.paused && m.state != Switching && !byQEMU
}

// HeldStill reports whether an operator wants the VM paused, on whichever host it runs.
func (m *Machine) HeldStill() bool { return m.qemu.keepPaused }

// askReboot handles a request to reset the VM. It returns why it cannot, or "".
func (m *Machine) askReboot(a Ask) string {
	switch {
	case m.role == Primary && m.qemu.id != 0 && (m.state == Unprotected || m.state == Protected || m.state == Checkpointing || m.state == Syncing):
		m.requests.add(a)
		m.crash.reboots = nil // an operator has stepped in, so earlier reboots no longer count
		if m.qemu.resetting == 0 {
			m.qemu.resetting = m.out.newOp()
			m.out.emit(ResetVM{Op: m.qemu.resetting})
		}
	case m.role != Primary && m.requests.forward(a):
		m.requests.addForwarded(a)
	default:
		return m.explainBusy()
	}
	return ""
}

// checkpointAfterReset asks for a checkpoint after the VM was reset within its QEMU. The secondary
// is not reset with the primary, and follows only through that checkpoint.
func (m *Machine) checkpointAfterReset() {
	switch {
	case m.role != Primary:
	case m.state == Protected || m.state == Checkpointing:
		m.requestCheckpoint(reasonReset)
	case m.state == Syncing && m.syncing.step >= syncArming:
		m.ckpt.pending.add(reasonReset)
	}
}

// reasonReset is the reason of the checkpoint after a reset.
const reasonReset = "reset"

// followMigration follows a migration that another program has started.
func (m *Machine) followMigration(ev QEMUMigration) {
	const away = "another program is migrating the VM"
	switch ev.Status {
	case "completed":
		m.qemu.migrating = false
		if m.role == Primary || m.state == Idle {
			m.stopAfterMigration()
		}
	case "failed", "cancelled", "none":
		if m.qemu.migrating {
			m.qemu.migrating = false
			m.out.warn("the VM's migration by another program ended: " + ev.Status)
			if m.state == Unprotected && !m.clock.isSet(timerRetry) {
				m.protectAgain()
			}
		}
	default:
		if m.qemu.migrating {
			return
		}
		m.qemu.migrating = true
		m.wish.cancel()
		m.out.warn(away + "; it is not protected meanwhile")
		if m.state == Syncing && m.role == Primary && m.syncing.step < syncRecording {
			m.syncing.abort(away)
		}
	}
}

// stopAfterMigration enters Stopped, because another program has migrated the VM to where colod
// does not control it.
func (m *Machine) stopAfterMigration() {
	m.qemu.migratedAway = false
	m.wish.cancel()
	const reason = "another program has migrated the VM"
	switch m.state {
	case Unprotected, Promoting, Idle, Syncing, Protected, Checkpointing, Claiming, Switching:
		if m.session != "" {
			m.peers.send(m.partner, PeerEnded{Generation: m.owner.Record.Generation, Reason: reason})
		}
		m.toStopped(reason, stopRecord)
	}
}

// offWait is how long colod waits, after the VM has switched itself off, for the program that
// started QEMU to reset the VM. libvirt does so for a reboot, as soon as it learns of the
// power-off.
const offWait = 10 * time.Second

// awaitReset reports whether the VM's power-off may be part of a reboot, and if so starts to wait
// for the reset. libvirt reboots a VM by pressing its power button. When the VM has switched itself
// off, QEMU keeps running, and libvirt resets the VM.
func (m *Machine) awaitReset(ev VMShutdown) bool {
	// It is no reboot if QEMU ends, if nobody wanted the power-off, if this is not the primary, or
	// if colod is shutting the VM down. A second power-off without a reset is none either.
	if !ev.Stays || !ev.Planned || m.role != Primary || m.clock.isSet(timerGrace) || m.qemu.poweredOff.QEMU == ev.QEMU {
		return false
	}
	m.qemu.poweredOff = ev
	m.clock.set(timerOff, offWait)
	return true
}

// finishPowerOff treats the VM's power-off as a shutdown, because no reset has followed.
func (m *Machine) finishPowerOff() {
	ev := m.qemu.poweredOff
	m.qemu.poweredOff = VMShutdown{}
	m.clock.clear(timerOff)
	if m.role == Primary {
		m.handlePrimaryShutdown(ev)
	}
}
