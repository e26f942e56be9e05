package pair

import (
	"cmp"
	"time"

	"colod/internal/wiretext"
)

// shutdown ends the guest by its power button, from whatever state the pair is in. It first brings
// the VM to where it can react: it gives up a copy or a switchover, waits for a takeover, and
// resumes a paused guest. timerGrace runs meanwhile, and the VM is killed when that expires.
type shutdown struct {
	m *Machine

	grace  time.Duration // of the shutdown under way
	repeat time.Duration // the wait before the next press; 0 = the button was not pressed yet

	held      []Ask // requests that wait until it is decided which node has the guest
	heldUntil time.Duration
}

// The power button is pressed again and again, because a guest that is still booting does not
// notice it. One that is shutting down already ignores it.
const (
	firstPressRepeat = 2 * time.Second
	lastPressRepeat  = 15 * time.Second
)

// askStop handles a request to shut the guest down, or to delete it.
func (m *Machine) askStop(a Ask) string {
	s := &m.shutdown
	switch {
	case m.state == Stopped && !s.areRolesChanging():
		m.requests.add(a)
		m.stopped.answerIfSettled()
	case s.isPrimary():
		m.requests.add(a)
		m.stopped.deleting = m.stopped.deleting || a.Op == OpDelete
		m.handover.down = false // the guest is not to start again with its host
		s.end(a.Grace, cmp.Or(a.Why, endedByOperator))
	case s.areRolesChanging():
		if len(s.held) == 0 {
			s.heldUntil = m.clock.now + m.cfg.TakeoverWait
		}
		s.held = append(s.held, a)
	case (m.role == Secondary || m.state == Standby) && m.requests.forward(a):
		m.requests.addForwarded(a)
	default:
		return m.busy()
	}
	return ""
}

const endedByOperator = "ended by an operator"

// end shuts the guest down, or ends it at once for that reason if it has no grace period or no VM.
func (s *shutdown) end(grace time.Duration, reason string) {
	if m := s.m; grace > 0 && (m.vm.isActive() || m.vm.launching != 0) {
		s.begin(grace)
	} else {
		m.endGuest(reason)
	}
}

// isPrimary reports whether this node may end the guest. A secondary that claims the record may
// not: the guest may still run on the other node.
func (s *shutdown) isPrimary() bool {
	m := s.m
	switch m.state {
	case Solo, Syncing, Protected, Checkpointing, Promoting:
		return m.role == Speaker
	case Claiming:
		return m.role == Speaker && m.vm.isActive() && !m.claiming.still && m.owner.Record.Speaker == m.cfg.Self
	}
	return false
}

// areRolesChanging reports whether it will be known soon which node has the guest.
func (s *shutdown) areRolesChanging() bool {
	m := s.m
	switch m.state {
	case Claiming, Switching, Fenced:
		return !m.owner.ArbiterDown
	case Stopped:
		return m.stopped.starting || m.wish.isUndecided()
	case Idle:
		return !m.owner.ArbiterDown && (m.idle.wait == waitTakeover || m.idle.wait == waitSpeaker || m.idle.wait == waitFacts || m.idle.wait == waitCreate)
	}
	return false
}

// begin starts the guest's grace period. advance does the rest.
func (s *shutdown) begin(grace time.Duration) {
	s.grace, s.repeat = grace, 0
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
	if m.role != Speaker && !m.handover.down {
		// The guest has gone to another node. If it comes back, this timer must not kill it.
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
		// The guest would be slowed by the copy, and paused at its end.
		m.syncing.giveUp(beingShutDown)
	}
	switch {
	case m.state == Promoting && m.promoting.launching && m.vm.launching == 0:
		m.endGuest(endedByOperator) // there is no VM, and none is about to run
	case m.state == Syncing, m.state == Switching, !m.vm.isActive(), m.vm.launching != 0:
	case m.vm.isBeingFreed(), m.vm.pausing != 0, m.vm.resetting != 0, m.saving:
	case s.hasCrashed():
		m.endGuest(endedByOperator + "; " + wiretext.KilledCrashed)
	case !m.clock.isSet(timerPress):
		s.pressButton()
	}
}

const beingShutDown = "the VM is being shut down"

// hasCrashed reports whether the guest is known to be unable to react to its power button.
func (s *shutdown) hasCrashed() bool {
	m := s.m
	return m.crash.kind == CrashPanic || m.vm.paused && m.vm.halt.why != "" && m.vm.halt.why != suspendedToRAM
}

// pressButton resumes a paused guest, and presses its power button.
func (s *shutdown) pressButton() {
	m := s.m
	m.vm.keepPaused = false
	m.requests.answer(OpPause, beingShutDown)
	// The press wakes a suspended guest. One that another program migrates may run elsewhere by now.
	if m.vm.paused && m.vm.halt.why == "" && m.vm.resuming == 0 && !m.vm.migrating {
		m.vm.resume()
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
			m.requests.reply(a, m.busy())
		} else {
			m.admit(a)
		}
	}
}

// graceOver kills a guest that has had its time to shut itself down.
func (m *Machine) graceOver() {
	if m.handover.down {
		m.out.emit(Note{Text: "the VM is killed, because " + wiretext.KilledLate})
	}
	m.endGuest(endedByOperator + "; " + wiretext.KilledLate)
}
