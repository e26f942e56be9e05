package pair

import "time"

// This file moves the VM away when its host shuts down. A switchover pauses the VM, and keeps the
// QEMU here until the secondary serves clients. A failover ends the QEMU here first. planned.go has
// both. beginSwitchover and beginFailover return why they refuse, or "" if they have begun.
// timerGrace is set while the VM is being shut down.
//
// Terms and names from other files:
//   - In Syncing, the VM is being copied to a secondary. In Claiming and Promoting, this host is
//     becoming the unprotected primary.
//   - m.qemu is the local QEMU (local_qemu.go). Its id is 0 if there is none. Fields such as
//     launching and ending have the number of an action that is under way, or 0.
//   - m.remedy gives a faulty secondary up ("drops" it), or offers the secondary a takeover
//     (remedy.go).
//   - m.saving is set while the VM's memory is being saved for a snapshot.
//   - toHeld waits in Idle, and starts no VM.

// handover moves the VM away before this host shuts down. Another host takes the VM over. If none
// can, the VM is shut down, and the ownership record keeps naming this host, so that the next colod
// here starts the VM again.
type handover struct {
	m *Machine

	on    bool          // the host's shutdown is announced
	began time.Duration // when the host's shutdown was announced
	until time.Duration // until when a copy of the VM to another host is waited for
	grace time.Duration // how long the VM may take to shut itself down
	next  time.Duration // when to try again what was refused
	// stuck is since when the state has been neither Unprotected nor Syncing; 0 while it is one of
	// them. In the other states no copy has to be made first, so a long stay means that the other
	// host or the witness does not respond as it should.
	stuck  time.Duration
	copies int  // attempts to protect the VM
	down   bool // the VM is shutting itself down
}

// HostEndWait is how long an announced shutdown of the host counts. systemd ends a host by force
// after this time (JobTimeoutSec= of reboot.target and similar targets).
const HostEndWait = 30 * time.Minute

// The reasons that name the host's shutdown, on this host and for the other hosts.
const (
	hostEnds    = "this host is being shut down"
	itsHostEnds = "its host is being shut down"
)

// askHandover begins the handover. Of the time a.Within, at most three quarters are reserved for
// the VM's own shutdown, and the last tenth stays free.
func (m *Machine) askHandover(a Ask) string {
	if a.from != "" {
		return "a host hands its VMs over when it shuts down, not when another host asks for it"
	}
	h := &m.handover
	h.on, h.began, h.grace = true, m.clock.now, min(a.Grace, a.Within*3/4)
	h.until = m.clock.now + a.Within*9/10 - h.grace
	m.requests.add(a)
	m.stopSaving()
	m.sendStatus()
	return ""
}

// advance runs after every event. It takes the next step, and answers the request when the handover
// is done or out of time.
func (h *handover) advance() {
	m := h.m
	if !h.on {
		return
	}
	wait := h.began + HostEndWait - m.clock.now
	switch {
	case h.takeNextStep():
		m.requests.answer(OpHandover, "")
	case m.clock.now >= h.until+h.grace:
		m.requests.answer(OpHandover, m.explainBusy())
	default:
		wait = m.cfg.RecordPoll
	}
	m.clock.set(timerHandover, wait)
}

// expire forgets an announced shutdown of the host that did not come.
func (h *handover) expire() {
	m := h.m
	if m.clock.now-h.began >= HostEndWait {
		m.out.warn("this host was about to shut down but still runs, so it takes part again")
		*h = handover{m: m}
		m.sendStatus()
		m.idle.retryStart()
	}
}

// takeNextStep does what is possible in the present state. It reports whether nothing is left to
// do.
func (h *handover) takeNextStep() bool {
	m := h.m
	isTooLateToCopy := m.clock.now >= h.until
	isStuckTooLong := h.stuck != 0 && m.clock.now-h.stuck >= m.cfg.TakeoverWait
	mayHaveQEMU := m.qemu.id != 0 || m.qemu.ending != 0 || m.qemu.launching != 0 || m.qemu.finding != 0
	switch m.state {
	case Syncing, Unprotected:
		h.stuck = 0
	default:
		if h.stuck == 0 {
			h.stuck = max(m.clock.now, 1) // 0 means not stuck
		}
	}
	switch m.state {
	case Protected, Checkpointing:
		if m.role == Primary {
			// A VM that moves need not shut down, so the move may use half of the time that is
			// reserved for the shutdown.
			h.moveVM(isStuckTooLong || m.clock.now >= h.until+h.grace/2)
		}
	case Syncing:
		// In syncRecording the copy is complete, and only the record remains to be written.
		if m.role == Primary && isTooLateToCopy && m.syncing.step != syncRecording {
			m.syncing.abort(hostEnds + ", and there is no time to copy the VM")
		}
	case Unprotected:
		if !m.clock.isSet(timerGrace) && (isTooLateToCopy || !h.awaitProtection()) {
			h.shutDownGuest()
		}
	case Promoting:
		if !mayHaveQEMU {
			m.toHeld("the VM does not run") // wait in Idle, and launch no QEMU
		}
	case Idle, Claiming: // these states need the witness
		if m.qemu.isActive() && !m.clock.isSet(timerGrace) && (isStuckTooLong || isTooLateToCopy) {
			h.shutDownGuest()
		}
	}
	return !mayHaveQEMU || m.role == Secondary && m.state != Claiming // a secondary ends with colod
}

// moveVM exchanges roles with the secondary. isOverdue says that there is no time for further
// attempts. The local QEMU is then ended anyway, and the secondary takes over as soon as it reaches
// the witness.
func (h *handover) moveVM(isOverdue bool) {
	m := h.m
	s := m.peers.lastStatus(m.partner)
	switch {
	case m.remedy.isDropping():
		// The secondary is being given up, so the VM cannot move there. If the witness does not
		// record that in time, this host enters Claiming, in which takeNextStep shuts the VM down.
		if isOverdue {
			m.toClaiming(claim{how: Released}, m.remedy.dropWhy)
		}
	case m.planner.step != planNone, m.unusable != "", m.clock.isSet(timerGrace), m.saving && !isOverdue:
		// Wait for what ends without the handover's help: a planned change of roles, the decision
		// which copy continues after a broken session (unusable), a shutdown of the VM, or the
		// saving of its memory for a snapshot.
	case s != nil && s.HostEnds:
		// In this case and the next, the secondary's host is no place for the VM. Without that
		// secondary, the VM is copied again or shut down.
		m.remedy.dropSecondary("host " + m.partner + " is being shut down as well")
	case m.explainDamage(m.partner) != "":
		m.remedy.dropSecondary("the VM is not moved to host " + m.partner + ": " + m.explainDamage(m.partner))
	case isOverdue:
		m.failover() // ends QEMU at once, without asking the secondary's host first
	case m.clock.now >= h.next:
		h.next = m.clock.now + m.cfg.SwitchWait
		if m.planner.beginSwitchover(Ask{Op: OpSwitchover, Force: true}, m.partner) != "" {
			m.planner.beginFailover(Ask{Op: OpFailover}) // also possible while the VM is paused
		}
	}
}

// awaitProtection tries a few times to protect the VM. It reports whether that may still succeed.
func (h *handover) awaitProtection() bool {
	m := h.m
	switch {
	case m.choice.op != 0, m.planner.step != planNone: // a choice of a host, or a plan, is open
		return true
	case !m.autoProtects(), h.copies == 3:
		return false
	case m.clock.now < h.next, m.saving:
		return true
	}
	if m.protectAgain(); m.choice.op != 0 { // the driver now chooses a host
		h.copies++
		h.next = m.clock.now + m.cfg.RetryMin
		return true
	}
	// A host that has just started will be ready soon.
	return m.peers.anyStaysUp() && m.clock.now-h.began < m.cfg.SwitchWait
}

// shutDownGuest asks the guest operating system to shut down.
func (h *handover) shutDownGuest() {
	m := h.m
	const reason = hostEnds + ", and no other host can take over: the VM is shut down"
	if m.state == Unprotected {
		m.become(Unprotected, Primary, reason)
	} else {
		m.out.warn(reason)
	}
	h.down = true
	m.shutdown.begin(h.grace, false)
	m.shutdown.advance()
}

// finishShutdown ends QEMU once the guest operating system has shut down, or its time for that is
// over.
func (h *handover) finishShutdown() {
	m := h.m
	h.down = false
	m.clock.clear(timerGrace)
	if m.qemu.isActive() {
		m.endQEMU()
	}
	m.toHeld("the VM was shut down")
}

// HostEnds reports whether this host is handing the VM over because the host is being shut down.
func (m *Machine) HostEnds() bool { return m.handover.on }
