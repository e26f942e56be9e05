package pair

// maintenance holds what happens by itself: a takeover by the secondary, the
// launch of a guest whose VM died, and protection. What a speaker needs in
// order to be heard it still does. All nodes of a pair know of it by their
// statuses; the higher revision counts.
type maintenance struct {
	on  bool
	why string
	rev uint64
}

// Maintenance reports whether what happens by itself is held, and why.
func (m *Machine) Maintenance() (on bool, why string) { return m.maint.on, m.maint.why }

// Held says what maintenance holds back at the moment, or "".
func (m *Machine) Held() string {
	switch {
	case !m.maint.on:
		return ""
	case m.secondary.heldTakeover != "":
		return "takeover: " + m.secondary.heldTakeover
	case m.state == Idle && m.idle.wait == waitHeld:
		return "start of the VM: " + m.reason
	case m.net.lost > 0 && m.role == Speaker && m.state != Solo:
		return "handover to host " + m.with + ": " + m.net.why
	case m.state == Solo && m.cfg.AutoProtect:
		return "protection"
	}
	return ""
}

func (m *Machine) askMaintenance(a Ask) string {
	if a.Rev == 0 {
		a.Rev = m.maint.rev + 1
	}
	m.maintain(maintenance{on: a.On, why: clip(a.Why), rev: a.Rev})
	m.requests.reply(a, "")
	return ""
}

// maintain takes in what is newer than what is known. Of two of the same
// revision the one that holds counts.
func (m *Machine) maintain(n maintenance) {
	old := m.maint
	if n.rev < old.rev || n.rev == old.rev && (old.on || !n.on) {
		return
	}
	m.maint = n
	m.out.emit(Maintained{On: n.on, Why: n.why, Rev: n.rev})
	m.sendStatus()
	if n.on {
		return
	}
	switch {
	case m.secondary.heldTakeover != "" && m.role == Secondary:
		m.toClaiming(claim{how: TakeOver}, m.secondary.heldTakeover)
	case m.state == Idle:
		m.idle.retryStart()
	case m.state == Solo && !m.clock.isSet(timerRetry):
		m.protectAgain()
	}
}

// startHeld is why a guest is not started here, or "".
func (m *Machine) startHeld() string {
	switch {
	case m.handover.on:
		return hostEnds
	case m.vm.unmanaged: // it runs
		return m.peers.explainRival()
	case m.maint.on && !m.startRequested:
		return "maintenance holds its start back"
	case m.hold.explain() != "":
		return m.hold.explain()
	case m.wish.isOff() && !m.startRequested:
		return unrecordedEnd
	case m.disks.BlockStart():
		return m.disks.Judge().Lost
	}
	return m.peers.explainRival()
}

// toHeld: the guest would be started here, and startHeld says why it is not.
func (m *Machine) toHeld(reason string) {
	m.cut()
	if m.state != Idle {
		m.become(Idle, NoRole, reason)
		if !m.path.muted {
			m.mute()
		}
	}
	m.idle.wait = waitHeld
	m.reason = reason + "; " + m.startHeld()
	m.out.warn(m.reason)
	m.requests.answerStart(m.reason)
	m.clock.set(timerPoll, m.cfg.RecordPoll)
	m.sendStatus()
}
