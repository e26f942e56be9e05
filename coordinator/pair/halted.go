package pair

import "time"

// This file finds out why a VM is paused. QEMU can pause a VM without being asked, as after a KVM
// error or a crash of the VM's operating system. It reports that with the same STOP event as an
// operator's pause. Only QEMU's run state tells the two apart.

const (
	haltWait  = 50 * time.Millisecond // wait for the RESUME that usually follows a STOP
	haltAgain = 2 * time.Second       // wait before a check that led nowhere is repeated
)

// Run states of QEMU.
const (
	// paused by an operator; in the other states QEMU has paused the VM without being asked
	statePaused        = "paused"
	stateInternalError = "internal-error" // KVM cannot run the VM any more
	statePanicked      = "guest-panicked"
	stateWatchdog      = "watchdog"
)

// halting is what is known of a VM that QEMU may have paused without being asked.
type halting struct {
	asking uint64 // operation of the CheckQEMU that asks for the run state; 0 = none
	why    string // what paused the VM; "" = an operator, or it is not known
	paused bool   // QEMU's run state shows an operator's pause
}

// handleUnexplainedStop handles a STOP that no checkpoint explains, and schedules askRunState. That
// is not needed for a pause through colod, which sets keepPaused or has an operation under way.
func (m *Machine) handleUnexplainedStop() {
	m.qemu.halt = halting{}
	if m.qemu.pausing == 0 && m.planner.pausing == 0 && !m.qemu.keepPaused {
		m.clock.set(timerHalt, haltWait)
	}
}

// askRunState asks the primary's QEMU why the VM is paused, if it still is.
func (m *Machine) askRunState() {
	// In ckptStopped, a checkpoint explains the pause.
	if !m.qemu.isActive() || m.role != Primary || m.ckpt.phase == ckptStopped {
		return
	}
	m.qemu.halt.asking = m.out.newOp()
	m.out.emit(CheckQEMU{Op: m.qemu.halt.asking, Now: true})
}

// handleRunState handles QEMU's answer to askRunState.
func (m *Machine) handleRunState(ev QEMUChecked) {
	switch {
	case m.qemu.ending != 0 || m.role != Primary:
	case ev.Err != "":
		m.clock.set(timerHalt, haltAgain) // other checks find out whether QEMU hangs
	case ev.State == stateInternalError:
		m.qemu.paused = true // a checkpoint must not resume the VM
		m.qemu.halt.why = "KVM cannot run the VM any more: QEMU is in the state " + ev.State
		// Check again, because something may prevent the repair now.
		m.clock.set(timerHalt, haltAgain)
		m.endUselessQEMU(m.qemu.halt.why)
	case ev.State == statePanicked:
		m.noteHalt("the VM's operating system has crashed and QEMU has paused it (" + ev.State + "); colod reset restarts the VM")
	case ev.State == stateWatchdog:
		m.noteHalt("the watchdog device has paused the VM; colod reset restarts it")
	case ev.State == statePaused:
		m.qemu.halt.paused = true
	}
}

// noteHalt notes that the VM is paused until an operator acts. A takeover would not help, because
// the other copy would halt in the same way.
func (m *Machine) noteHalt(why string) {
	m.qemu.paused = true
	m.qemu.halt.why = why
	m.out.emit(Note{Text: why})
	m.sendStatus()
}

// Halted returns why the VM on this host does nothing although nobody has paused it, or "".
func (m *Machine) Halted() string {
	switch {
	case m.qemu.id == 0:
		return ""
	case m.crash.kind != "" && m.role == Primary:
		return m.crash.why()
	case !m.qemu.paused:
		return ""
	}
	return m.qemu.halt.why
}

// whyPaused says why the VM is paused, for a request that is refused.
func (m *Machine) whyPaused() string {
	if why := m.Halted(); why != "" {
		return why
	}
	if m.qemu.halt.paused || m.qemu.keepPaused || m.qemu.pausing != 0 {
		return "the VM is paused by an operator"
	}
	return "the VM is paused" // such as at a disk error
}
