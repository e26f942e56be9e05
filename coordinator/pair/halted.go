package pair

import "time"

// A VM can stop by itself: QEMU reports that with the same STOP as an
// operator's pause. Only its run state tells the two apart.

const (
	haltWait  = 50 * time.Millisecond // for the RESUME that usually follows a STOP
	haltAgain = 2 * time.Second       // until a question without use is repeated
)

// Run states of QEMU.
const (
	statePaused        = "paused"         // by an operator; the others are those of a VM that has stopped by itself
	stateInternalError = "internal-error" // KVM cannot run it any more
	statePanicked      = "guest-panicked"
	stateWatchdog      = "watchdog"
)

// halting is what is known of a VM that may have stopped by itself.
type halting struct {
	asking uint64 // number of the question for the run state; 0 = none
	why    string // what stopped it; "" = an operator, or it is not known
	paused bool   // an operator's pause, by QEMU's word
}

// stoppedAlone: no checkpoint explains a STOP. An operator's pause sets
// keepPaused or has a number.
func (m *Machine) stoppedAlone() {
	m.vm.halt = halting{}
	if m.vm.pausing == 0 && m.planner.pausing == 0 && !m.vm.keepPaused {
		m.clock.set(timerHalt, haltWait)
	}
}

// askRunState asks QEMU why the VM is stopped, if it still is.
func (m *Machine) askRunState() {
	if !m.vm.isActive() || m.role != Speaker || m.ckpt.phase == ckptStopped {
		return
	}
	m.vm.halt.asking = m.out.newOp()
	m.out.emit(CheckVM{Op: m.vm.halt.asking, Now: true})
}

// ranState is the answer.
func (m *Machine) ranState(ev VMChecked) {
	switch {
	case m.vm.ending != 0 || m.role != Speaker:
	case ev.Err != "":
		m.clock.set(timerHalt, haltAgain) // whether it hangs, others find out
	case ev.State == stateInternalError:
		m.vm.paused = true // a checkpoint must not start it
		m.vm.halt.why = "KVM cannot run the VM any more: QEMU is in the state " + ev.State
		m.clock.set(timerHalt, haltAgain) // something may stand against what is done now
		m.vmLost(m.vm.halt.why)
	case ev.State == statePanicked:
		m.halted("the VM's operating system has crashed and QEMU has paused it (" + ev.State + "); colod reset restarts the VM")
	case ev.State == stateWatchdog:
		m.halted("the watchdog device has paused the VM; colod reset restarts it")
	case ev.State == statePaused:
		m.vm.halt.paused = true
	}
}

// halted: the guest needs an operator. The other copy would do the same, so
// there is nothing to take over.
func (m *Machine) halted(why string) {
	m.vm.paused = true
	m.vm.halt.why = why
	m.out.emit(Note{Text: why})
	m.sendStatus()
}

// Halted is why the guest here does nothing although nobody has paused it, or "".
func (m *Machine) Halted() string {
	switch {
	case m.vm.id == 0:
		return ""
	case m.crash.kind != "" && m.role == Speaker:
		return m.crash.why()
	case !m.vm.paused:
		return ""
	}
	return m.vm.halt.why
}

// whyPaused says why the guest is stopped, for a request that is refused.
func (m *Machine) whyPaused() string {
	if why := m.Halted(); why != "" {
		return why
	}
	if m.vm.halt.paused || m.vm.keepPaused || m.vm.pausing != 0 {
		return "the VM is paused by an operator"
	}
	return "the VM is paused" // such as at a disk error
}
