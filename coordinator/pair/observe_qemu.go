package pair

import "colod/coordinator/pair/internal/coldstart"

// This file is the part of Machine.observe that handles the local QEMU: its own events, and the
// results of actions on it.
//
// Terms and names from other files:
//   - m.qemu is the local QEMU (local_qemu.go). Its id is 0 if there is none. Fields such as
//     launching and ending have the number of an action that is under way, or 0.
//   - takeResult reports whether a result is that of the awaited action, and then ends the wait.
//   - m.qemu.paused says that the VM is paused, keepPaused that an operator wants it paused, and
//     resumeWhenFreed that colod has paused it and resumes it when QEMU has left COLO.
//   - A halt is a pause that QEMU has made without being asked, as at a disk error (halted.go).
//   - m.qemu.coldStartAt is when the VM was booted here; 0 if it was found, adopted or copied.
//   - timerGrace is set while the VM is being shut down (shutdown.go).
//   - libvirt reboots a VM by powering it off and then resetting it. m.qemu.poweredOff and timerOff
//     are set while colod waits for that reset (awaitReset in pause.go).
//   - HeldBack is the driver's verdict that a slow part of either host makes the VM wait.
//   - m.qemu.unmanaged says that a QEMU runs the VM here without colod, as after a release.
//     QEMUFound.Outside reports such a QEMU.

// findQEMUID returns the ID of the QEMU that an event comes from. ok is false for all other events,
// including the results of actions.
func findQEMUID(ev Event) (id uint64, ok bool) {
	switch ev := ev.(type) {
	case QEMUDied:
		return ev.QEMU, true
	case VMShutdown:
		return ev.QEMU, true
	case QEMUHung:
		return ev.QEMU, true
	case HeldBack:
		return ev.QEMU, true
	case QEMUMigration:
		return ev.QEMU, true
	case VMStopped:
		return ev.QEMU, true
	case VMResumed:
		return ev.QEMU, true
	case VMSuspended:
		return ev.QEMU, true
	case VMWoken:
		return ev.QEMU, true
	case GuestReset:
		return ev.QEMU, true
	case GuestCrashed:
		return ev.QEMU, true
	case COLOExit:
		return ev.QEMU, true
	}
	return 0, false
}

// observeQEMUEvent handles an event of the present QEMU, and reports whether the state's handler is
// to see the event.
func (m *Machine) observeQEMUEvent(ev Event) bool {
	switch ev := ev.(type) {
	case VMStopped, COLOExit:
		return true
	case VMResumed:
		m.qemu.clearHalt()
		return true
	case VMShutdown:
		return !m.awaitReset(ev) // the power-off may be the first half of a reboot
	case QEMUDied:
		m.qemu.id = 0
		m.qemu.clearSlowness()
		if m.qemu.poweredOff.QEMU == ev.QEMU {
			m.finishPowerOff() // the state's handler gets QEMUDied as well
		}
		if !m.clock.isSet(timerGrace) || m.role != Primary {
			return true
		}
		// The VM was asked to shut down, so this is its planned end, whatever QEMU reported.
		m.stopVM("ended by an operator; QEMU ended: " + ev.Reason)
	case QEMUHung:
		m.handleHungQEMU(ev)
	case HeldBack:
		m.handleHeldBack(ev)
	case QEMUMigration:
		m.followMigration(ev)
	case VMSuspended:
		if m.role == Primary {
			m.noteHalt(suspendedToRAM)
		}
	case VMWoken:
		m.qemu.clearHalt()
		m.resumed()
	case GuestReset:
		m.qemu.poweredOff = VMShutdown{}
		m.clock.clear(timerOff)
		m.resetCrash("")
		m.checkpointAfterReset()
	case GuestCrashed:
		m.handleCrash(ev)
	}
	return false
}

// observeQEMUResult handles the result of finding, launching, checking or ending QEMU, or of
// freeing it from COLO. It reports whether the state's handler is to see the result.
func (m *Machine) observeQEMUResult(ev Event) bool {
	switch ev := ev.(type) {
	case QEMUFound:
		if !takeResult(&m.qemu.finding, ev.Op) {
			return false
		}
		m.qemu.unmanaged = ev.Outside
		if ev.Found {
			m.qemu.clearHalt()
			m.resetCrash("")
			m.qemu.id, m.qemu.paused, m.qemu.keepPaused = ev.Op, ev.Paused, ev.Paused
			m.qemu.migratedAway, m.qemu.foundAsSecondary, m.qemu.coldStartAt = ev.Left, ev.Copy, 0
			if !ev.Copy {
				// Replication has ended with the earlier colod, so the history of the disks marks
				// the following writes as unknown to clients.
				m.cfg.Identity.Cut()
			}
		}
		m.sendStatus() // until now this host reported that it may have a QEMU
	case QEMULaunched:
		if !takeResult(&m.qemu.launching, ev.Op) {
			return false
		}
		m.qemu.id, m.qemu.paused, m.qemu.migrating = 0, false, false
		m.qemu.clearHalt()
		m.resetCrash("")
		if ev.Err == "" {
			m.qemu.id, m.qemu.unmanaged = ev.Op, false
			// QEMU runs from the images, so what was found out or forced about them no longer
			// counts.
			m.disks.Files, m.disks.Forced = coldstart.Images{}, false
			if ev.Outside {
				m.qemu.coldStartAt = 0
			}
		}
	case QEMUChecked:
		if takeResult(&m.qemu.halt.asking, ev.Op) {
			m.handleRunState(ev)
			return false
		}
		return takeResult(&m.qemu.checking, ev.Op)
	case QEMUFreed:
		if !takeResult(&m.qemu.freeing, ev.Op) {
			return false
		}
		// Try again unless the copy is known to be lost. Also try again if the VM has switched
		// itself off and may still be reset (see awaitReset).
		if ev.Err != "" && (!ev.Lost || m.qemu.poweredOff.QEMU == m.qemu.id && m.qemu.id != 0) {
			m.retryFree(ev.Err)
			return false
		}
		m.qemu.slow = slowness{}
		if ev.Err == "" {
			m.qemu.paused = false // the end of COLO resumes the VM, whoever paused it
			if m.qemu.resumeWhenFreed {
				m.qemu.resume() // in case the end of COLO did not resume the VM
			}
		}
	case QEMUGone:
		if !takeResult(&m.qemu.ending, ev.Op) {
			return false
		}
		if ev.Err == "" {
			m.qemu.id = 0
		}
	}
	return true
}

// observeControlResult handles the result of pausing, resuming or resetting the VM.
func (m *Machine) observeControlResult(ev Event) {
	switch ev := ev.(type) {
	case VMPaused:
		if takeResult(&m.planner.pausing, ev.Op) {
			m.planner.handlePause(ev)
		} else if takeResult(&m.qemu.pausing, ev.Op) {
			m.handlePauseResult(ev)
		}
	case VMContinued:
		if takeResult(&m.qemu.resuming, ev.Op) {
			m.handleResumeResult(ev)
			m.checkpointNow()
		}
	case VMReset:
		if !takeResult(&m.qemu.resetting, ev.Op) {
			return
		}
		m.requests.answer(OpReboot, ev.Err)
		switch {
		case ev.Err != "":
			m.handleFailedReboot(ev.Err)
		case m.qemu.paused && m.qemu.halt.why != "" && !m.qemu.keepPaused:
			m.qemu.resume() // QEMU does not resume a paused VM at a reset
		}
	}
}

// suspendedToRAM is the reason that is shown while the VM is suspended.
const suspendedToRAM = "the VM has suspended itself to RAM; no checkpoint is taken until it wakes up, because QEMU would lose its state"
