package pair

import (
	"cmp"
	"time"

	"colod/coordinator/pair/restart"
)

// This file handles the requests to shut the VM down, and the grace period that the VM has for
// that.
//
// Terms and names from other files:
//   - In Claiming, Promoting, Switching and Fenced the hosts' roles are changing (state.go).
//   - m.qemu is the local QEMU (local_qemu.go). Its id is 0 if there is none. Fields such as
//     launching and ending have the number of an action that is under way, or 0.
//   - m.handover.on says that this host is shutting down. m.handover.down says that the VM is being
//     shut down for that, and is to start again with the host (handover.go).
//   - m.planner carries out switchovers, failovers, moves and releases (planned.go). Its step is
//     planNone if none is under way.
//   - m.syncing.step is how far the copy to a new secondary is (syncing.go). In syncArming its
//     first checkpoint is taken, and in syncRecording it is written into the ownership record.
//   - m.requests.forward sends a request to the primary's host, and reports whether it could. add
//     and addForwarded keep a request for a later answer (requests.go).
//   - m.qemu.halt.why is set if QEMU has paused the VM without being asked (halted.go).

// shutdown shuts the VM down by its power button, from whatever state the pair machine is in. It
// first makes the VM able to react: it gives up a copy or a switchover, waits for a takeover, and
// resumes a paused VM. timerGrace runs meanwhile. When that timer expires, an orderly shutdown
// fails, and any other shutdown kills QEMU.
type shutdown struct {
	m *Machine

	grace     time.Duration // the grace period of the shutdown under way
	repeat    time.Duration // the wait before the next press; 0 = the button was not pressed yet
	isOrderly bool          // the shutdown under way must not kill the VM
	failures  int           // how many orderly shutdowns the VM has outlasted

	held      []Ask         // requests that wait until it is decided which host has the VM
	heldUntil time.Duration // when those requests are refused if it is still not decided
}

// The power button is pressed repeatedly, because an operating system that is still booting does
// not notice it. One that is already shutting down ignores it.
const (
	firstPressRepeat = 2 * time.Second
	lastPressRepeat  = 15 * time.Second
)

// askStop handles a request to shut the VM down, or to delete it.
func (m *Machine) askStop(a Ask) string {
	s := &m.shutdown
	switch {
	case m.state == Stopped && !s.areRolesChanging():
		m.requests.add(a)
		m.stopped.answerIfSettled()
	case s.isPrimary():
		m.requests.add(a)
		m.stopped.deleting = m.stopped.deleting || a.Op == OpDelete
		m.handover.down = false // the VM is not to start again with its host
		s.end(a.Grace, a.Orderly, cmp.Or(a.Why, endedByOperator))
	case s.areRolesChanging():
		if len(s.held) == 0 {
			s.heldUntil = m.clock.now + m.cfg.TakeoverWait
		}
		s.held = append(s.held, a)
	case m.explainKill(a, m.peers.findPrimary()) != "":
		return m.explainKill(a, m.peers.findPrimary())
	case (m.role == Secondary || m.state == Ready) && m.requests.forward(a):
		m.requests.addForwarded(a)
	default:
		return m.explainBusy()
	}
	return ""
}

// explainKill returns why the given host cannot be trusted with an orderly request, or "".
func (m *Machine) explainKill(a Ask, host string) string {
	if status := m.peers.lastStatus(host); status == nil || status.KnowsOrderly || !a.Orderly || a.Grace == 0 {
		return ""
	}
	return "host " + host + " has an older colod, which kills a VM that is slow to shut down. Upgrade that host, " +
		"or shut the VM down from inside. To accept the kill, run colod shutdown VM --grace " + a.Grace.String()
}

const endedByOperator = "ended by an operator"

// end shuts the VM down. If there is no grace period or no QEMU, it ends the VM at once with the
// given reason.
func (s *shutdown) end(grace time.Duration, isOrderly bool, reason string) {
	switch m := s.m; {
	case grace <= 0 || !m.qemu.isActive() && m.qemu.launching == 0:
		m.stopVM(reason)
	case isOrderly && !s.isOrderly && m.clock.isSet(timerGrace):
		// An earlier request, or the shutdown of the host, has set the time for a kill. It stays.
	default:
		s.begin(grace, isOrderly)
	}
}

// isPrimary reports whether this host may end the VM. A secondary that claims the record may
// not: the VM may still run on the other host.
func (s *shutdown) isPrimary() bool {
	m := s.m
	switch m.state {
	case Unprotected, Syncing, Protected, Checkpointing, Promoting:
		return m.role == Primary
	case Claiming:
		// Nor may a primary that is taking a switchover back (still), because the other host may
		// have won.
		return m.role == Primary && m.qemu.isActive() && !m.claiming.still && m.owner.Record.Primary == m.cfg.Self
	}
	return false
}

// areRolesChanging reports whether it will be known soon which host has the VM.
func (s *shutdown) areRolesChanging() bool {
	m := s.m
	switch m.state {
	case Claiming, Switching, Fenced:
		return !m.owner.WitnessDown
	case Stopped:
		return m.stopped.starting || m.wish.isUndecided()
	case Idle:
		switch m.idle.wait {
		case waitTakeover, waitPrimary, waitFacts, waitCreate, waitStatus, waitLinks:
			// After a power cut, the witness may boot a little later than this host.
			return !m.owner.WitnessDown || !m.owner.Known
		}
	}
	return false
}

// begin starts the VM's grace period. advance does the rest.
func (s *shutdown) begin(grace time.Duration, isOrderly bool) {
	s.grace, s.repeat, s.isOrderly = grace, 0, isOrderly
	s.m.clock.clear(timerPress)
	s.m.clock.set(timerGrace, max(grace, 1))
	s.m.stopSaving()
}

// advance runs after every event, and takes the next step.
func (s *shutdown) advance() {
	m := s.m
	s.retryHeld()
	if !m.clock.isSet(timerGrace) {
		m.clock.clear(timerPress)
		return
	}
	if m.role != Primary && !m.handover.down {
		// The VM has moved to another host. If the VM comes back, this timer must not kill it.
		m.clock.clear(timerGrace)
		m.clock.clear(timerPress)
		return
	}
	switch m.planner.step {
	case planChoose, planReach, planCheck, planCover:
		m.planner.abort(beingShutDown)
	case planPause:
		m.planner.abortAndResume(beingShutDown)
	}
	if m.state == Syncing && m.syncing.step != syncRecording {
		// The VM would be slowed by the copy, and paused at its end.
		m.syncing.giveUp(beingShutDown)
	}
	switch {
	case m.state == Promoting && m.promoting.launching && m.qemu.launching == 0:
		m.stopVM(endedByOperator) // there is no QEMU, and none is about to run
	case m.state == Syncing, m.state == Switching, !m.qemu.isActive(), m.qemu.launching != 0:
		// Wait for the end of the copy or the change of roles, or for a QEMU.
	case m.qemu.isBeingFreed(), m.qemu.pausing != 0, m.qemu.resetting != 0, m.saving:
		// Wait until QEMU has left COLO, or has finished a pause, a reset or the saving of memory.
	case s.hasCrashed():
		m.stopVM(endedByOperator + "; " + KilledCrashed)
	case !m.clock.isSet(timerPress):
		s.pressButton()
	}
}

const beingShutDown = "the VM is being shut down"

// hasCrashed reports whether the VM is known to be unable to react to its power button. That is so
// after a panic, and if QEMU has halted the VM for another cause than a suspend.
func (s *shutdown) hasCrashed() bool {
	m := s.m
	return m.crash.kind == CrashPanic || m.qemu.paused && m.qemu.halt.why != "" && m.qemu.halt.why != suspendedToRAM
}

// pressButton resumes a paused VM, and presses its power button.
func (s *shutdown) pressButton() {
	m := s.m
	m.qemu.keepPaused = false
	m.requests.answer(OpPause, beingShutDown)
	// A suspended VM needs no resume, because the press wakes it. A VM that another program
	// migrates must not be resumed, because it may run elsewhere by now.
	needsResume := m.qemu.paused && m.qemu.halt.why == "" && m.qemu.resuming == 0 && !m.qemu.migrating
	if needsResume {
		m.qemu.resume()
	}
	m.out.emit(PowerDown{})
	s.repeat = min(max(2*s.repeat, firstPressRepeat), lastPressRepeat)
	m.clock.set(timerPress, s.repeat)
}

// retryHeld handles the held requests again once the roles are decided, or refuses them.
func (s *shutdown) retryHeld() {
	m := s.m
	if len(s.held) == 0 {
		return
	}
	changing := s.areRolesChanging() && !s.isPrimary()
	if changing && m.clock.now < s.heldUntil && !m.quit {
		m.clock.set(timerHeld, s.heldUntil-m.clock.now)
		return
	}
	held := s.held
	s.held = nil
	m.clock.clear(timerHeld)
	for _, a := range held {
		if changing {
			m.requests.reply(a, m.explainBusy())
		} else {
			m.admit(a)
		}
	}
}

// giveUp fails an orderly shutdown. The VM keeps running, and is protected again if the shutdown
// has cost it its secondary.
func (s *shutdown) giveUp() {
	m := s.m
	s.failures++
	m.stopped.deleting = false
	late := "the VM has not shut down within " + s.grace.String() + ", and keeps running"
	if !m.wish.noteLate() {
		m.out.warn(late)
	}
	if m.wish.Why == restart.Choice { // the choice has failed, so a later shutdown must not change the VM's disks
		m.wish.finish()
	}
	m.requests.answerMatching(func(a Ask) bool { return a.Op == OpStop || a.Op == OpDelete },
		late+". Wait for it and repeat the command, or power it off with colod shutdown VM --now")
	m.sendStatus()
	if m.state == Unprotected {
		m.protectAgain()
	}
}

// FailedShutdowns counts the shutdowns that were given up because the VM kept running.
func (m *Machine) FailedShutdowns() int { return m.shutdown.failures }

// graceOver handles a VM that has not shut itself down within its grace period. It kills the VM,
// unless the shutdown is an orderly one.
func (m *Machine) graceOver() {
	if m.shutdown.isOrderly {
		m.shutdown.giveUp()
		return
	}
	if m.handover.down {
		m.out.emit(Note{Text: "the VM is killed, because " + KilledLate})
	}
	m.stopVM(endedByOperator + "; " + KilledLate)
}
