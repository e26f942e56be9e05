package pair

import "time"

// This file handles an operator's requests to pause, resume and reset the VM. It also follows what
// others do to the VM: a migration by another program, and a power-off that may be part of a
// reboot.

// askPause handles a request to pause the VM. It returns why it cannot, or "".
func (m *Machine) askPause(a Ask) string {
	switch {
	case m.role == Speaker && (m.state == Solo || m.state == Protected || m.state == Checkpointing || m.state == Syncing):
		switch {
		case m.clock.isSet(timerGrace):
			return beingShutDown
		case m.vm.paused && !m.syncing.mayPauseVM():
			m.vm.keepPaused = true
			m.requests.reply(a, "")
			m.sendStatus()
		case m.planner.step != planNone:
			return "a switchover is under way"
		case m.saving:
			return savingMemory
		default:
			m.requests.add(a)
			m.vm.keepPaused = true
			m.pauseNow()
		}
	case m.role != Speaker && m.requests.forward(a):
		m.requests.addForwarded(a)
	default:
		return m.busy()
	}
	return ""
}

// pauseNow pauses the VM if an operator wants it paused. It does so only in a state in which
// nothing else would resume the VM.
func (m *Machine) pauseNow() {
	if m.vm.keepPaused && !m.vm.paused && m.vm.pausing == 0 && m.role == Speaker && m.unusable == "" &&
		(m.state == Solo || m.state == Protected && m.planner.step == planNone) {
		m.vm.pausing = m.out.newOp()
		m.out.emit(PauseVM{Op: m.vm.pausing})
	}
}

// handlePauseResult handles the result of pauseNow.
func (m *Machine) handlePauseResult(ev VMPaused) {
	if ev.Err != "" {
		m.vm.keepPaused = false
		m.out.warn("the VM cannot be paused: " + ev.Err)
		m.requests.answer(OpPause, "the VM cannot be paused: "+ev.Err)
		m.checkpointNow()
		return
	}
	m.vm.paused = true
	m.requests.answer(OpPause, "")
	m.sendStatus()
}

// askCont handles a request to resume the VM. It returns why it cannot, or "".
func (m *Machine) askCont(a Ask) string {
	switch {
	case m.role == Speaker && (m.state == Solo || m.state == Protected || m.state == Checkpointing || m.state == Syncing):
		m.vm.keepPaused = false
		if m.vm.pausing == 0 {
			m.requests.answer(OpPause, "the VM is being resumed")
		}
		if !m.vm.paused && m.vm.pausing == 0 {
			m.requests.reply(a, "")
			m.sendStatus()
			return ""
		}
		m.requests.add(a)
		m.vm.resume()
	case m.role != Speaker && m.requests.forward(a):
		m.requests.addForwarded(a)
	default:
		return m.busy()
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
	if !m.vm.paused {
		return
	}
	m.vm.paused = false
	m.vm.keepPaused = m.vm.keepPaused && m.syncing.mayPauseVM()
	switch {
	case m.role != Speaker:
	case m.state == Protected || m.state == Checkpointing:
		m.request("paused")
	case m.state == Solo && !m.clock.isSet(timerRetry):
		m.protectAgain()
	}
}

// Paused reports whether somebody has paused the VM here. The pause of a switchover does not count,
// nor does the pause that QEMU itself makes at the end of the first copy.
func (m *Machine) Paused() bool {
	byQEMU := m.state == Syncing && !m.vm.keepPaused && !m.vm.halt.paused
	return m.vm.id != 0 && m.vm.paused && m.state != Switching && !byQEMU
}

// HeldStill reports whether an operator wants the VM paused, on whichever host it runs.
func (m *Machine) HeldStill() bool { return m.vm.keepPaused }

// askReboot handles a request to reset the VM. It returns why it cannot, or "".
func (m *Machine) askReboot(a Ask) string {
	switch {
	case m.role == Speaker && m.vm.id != 0 && (m.state == Solo || m.state == Protected || m.state == Checkpointing || m.state == Syncing):
		m.requests.add(a)
		m.crash.reboots = nil // an operator has stepped in, so earlier reboots no longer count
		if m.vm.resetting == 0 {
			m.vm.resetting = m.out.newOp()
			m.out.emit(ResetVM{Op: m.vm.resetting})
		}
	case m.role != Speaker && m.requests.forward(a):
		m.requests.addForwarded(a)
	default:
		return m.busy()
	}
	return ""
}

// checkpointAfterReset asks for a checkpoint after the VM was reset within its QEMU. The secondary
// is not reset with the primary, and follows only through that checkpoint.
func (m *Machine) checkpointAfterReset() {
	switch {
	case m.role != Speaker:
	case m.state == Protected || m.state == Checkpointing:
		m.request(reasonReset)
	case m.state == Syncing && m.syncing.step >= syncArming:
		m.ckpt.pending.add(reasonReset)
	}
}

// reasonReset is the reason of the checkpoint after a reset.
const reasonReset = "reset"

// followMigration follows a migration that another program has started.
func (m *Machine) followMigration(ev VMMigration) {
	const away = "another program is migrating the VM"
	switch ev.Status {
	case "completed":
		m.vm.migrating = false
		if m.role == Speaker || m.state == Idle {
			m.guestLeft()
		}
	case "failed", "cancelled", "none":
		if m.vm.migrating {
			m.vm.migrating = false
			m.out.warn("the VM's migration by another program ended: " + ev.Status)
			if m.state == Solo && !m.clock.isSet(timerRetry) {
				m.protectAgain()
			}
		}
	default:
		if m.vm.migrating {
			return
		}
		m.vm.migrating = true
		m.wish.cancel()
		m.out.warn(away + "; it is not protected meanwhile")
		if m.state == Syncing && m.role == Speaker && m.syncing.step < syncRecording {
			m.syncing.abort(away)
		}
	}
}

// guestLeft enters Stopped, because another program has migrated the VM to where colod does not
// control it.
func (m *Machine) guestLeft() {
	m.vm.migratedAway = false
	m.wish.cancel()
	const reason = "another program has migrated the VM"
	switch m.state {
	case Solo, Promoting, Idle, Syncing, Protected, Checkpointing, Claiming, Switching:
		if m.session != "" {
			m.peers.send(m.with, PeerEnded{Generation: m.owner.Record.Generation, Reason: reason})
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
	if !ev.Stays || !ev.Planned || m.role != Speaker || m.clock.isSet(timerGrace) || m.vm.poweredOff.VM == ev.VM {
		return false
	}
	m.vm.poweredOff = ev
	m.clock.set(timerOff, offWait)
	return true
}

// finishPowerOff treats the VM's power-off as a shutdown, because no reset has followed.
func (m *Machine) finishPowerOff() {
	ev := m.vm.poweredOff
	m.vm.poweredOff = VMShutdown{}
	m.clock.clear(timerOff)
	if m.role == Speaker {
		m.speakerShutdown(ev)
	}
}
