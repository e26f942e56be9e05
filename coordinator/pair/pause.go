package pair

import "time"

// The guest is stopped and continued here by its operator's wish, and reset.

func (m *Machine) askPause(a Ask) string {
	switch {
	case m.role == Speaker && (m.state == Solo || m.state == Protected || m.state == Checkpointing || m.state == Syncing):
		switch {
		case m.clock.isSet(timerGrace):
			return beingShutDown
		case m.vm.paused && !m.syncing.controlsVM():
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

// pauseNow stops the guest if that is wished for, in a state in which nothing
// else would make it run again.
func (m *Machine) pauseNow() {
	if m.vm.keepPaused && !m.vm.paused && m.vm.pausing == 0 && m.role == Speaker && m.unusable == "" &&
		(m.state == Solo || m.state == Protected && m.planner.step == planNone) {
		m.vm.pausing = m.out.newOp()
		m.out.emit(PauseVM{Op: m.vm.pausing})
	}
}

// paused is the result of pauseNow.
func (m *Machine) paused(ev VMPaused) {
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

// continued is the result of cont; RESUME may have come before.
func (m *Machine) continued(ev VMContinued) {
	if ev.Err != "" {
		m.out.warn("the VM cannot be resumed: " + ev.Err)
		m.requests.answer(OpCont, "the VM cannot be resumed: "+ev.Err)
		return
	}
	m.resumed()
	m.requests.answer(OpCont, "")
	m.sendStatus()
}

// resumed: a guest that somebody had stopped runs again. A checkpoint puts
// both guests together.
func (m *Machine) resumed() {
	if !m.vm.paused {
		return
	}
	m.vm.paused = false
	m.vm.keepPaused = m.vm.keepPaused && m.syncing.controlsVM()
	switch {
	case m.role != Speaker:
	case m.state == Protected || m.state == Checkpointing:
		m.request("paused")
	case m.state == Solo && !m.clock.isSet(timerRetry):
		m.protectAgain()
	}
}

// Paused reports whether the guest here stands still because somebody stopped it. QEMU itself does so at the end of the first copy.
func (m *Machine) Paused() bool {
	byQEMU := m.state == Syncing && !m.vm.keepPaused && !m.vm.halt.paused
	return m.vm.id != 0 && m.vm.paused && m.state != Switching && !byQEMU
}

// HeldStill reports whether an operator wants the guest to stand still, whoever runs it.
func (m *Machine) HeldStill() bool { return m.vm.keepPaused }

func (m *Machine) askReboot(a Ask) string {
	switch {
	case m.role == Speaker && m.vm.id != 0 && (m.state == Solo || m.state == Protected || m.state == Checkpointing || m.state == Syncing):
		m.requests.add(a)
		m.crash.reboots = nil // somebody looks after it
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

// wasReset: the guest restarts within its VM; the secondary's does not, until
// it is made a copy again.
func (m *Machine) wasReset() {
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

// migrating follows a migration that somebody else has started.
func (m *Machine) migrating(ev VMMigration) {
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

// guestLeft: the guest runs elsewhere, out of colod's hands.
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

// offWait is how long a guest that has switched itself off may be reset by whoever started its VM. libvirt does so for a reboot,
// as soon as it hears of the end.
const offWait = 10 * time.Second

// maybeReboot reports whether the guest's end is not to be believed as yet. libvirt has a guest reboot by its power button, and resets
// the VM, which stays, when the guest has switched itself off.
func (m *Machine) maybeReboot(ev VMShutdown) bool {
	if !ev.Stays || !ev.Planned || m.role != Speaker || m.clock.isSet(timerGrace) || m.vm.poweredOff.VM == ev.VM {
		return false
	}
	m.vm.poweredOff = ev
	m.clock.set(timerOff, offWait)
	return true
}

// switchedOff: the guest has switched itself off, and is not reset.
func (m *Machine) switchedOff() {
	ev := m.vm.poweredOff
	m.vm.poweredOff = VMShutdown{}
	m.clock.clear(timerOff)
	if m.role == Speaker {
		m.speakerShutdown(ev)
	}
}
