package pair

// maintenance is the state in which colod holds back its automatic actions for a VM: a takeover by
// the secondary, a new start after QEMU has died, and protection. A primary still does whatever it
// needs to keep serving clients. All hosts of the VM learn of maintenance from each other's
// statuses, and the higher revision counts.
type maintenance struct {
	on  bool
	why string // the operator's sentence
	rev uint64 // revision: grows with each request to turn maintenance on or off
}

// Maintenance reports whether the VM is in maintenance, and why.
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
	case m.net.lost > 0 && m.role == Primary && m.state != Unprotected:
		return "handover to host " + m.partner + ": " + m.net.why
	case m.state == Unprotected && m.cfg.AutoProtect:
		return "protection"
	}
	return ""
}

// askMaintenance handles a request to turn maintenance on or off.
func (m *Machine) askMaintenance(a Ask) string {
	if a.Rev == 0 {
		a.Rev = m.maint.rev + 1
	}
	m.adoptMaintenance(maintenance{on: a.On, why: clip(a.Why), rev: a.Rev})
	m.requests.reply(a, "")
	return ""
}

// adoptMaintenance adopts n if it is newer than the known state of maintenance. At the same
// revision, on wins over off. When maintenance ends, the action that it held back is carried out.
func (m *Machine) adoptMaintenance(n maintenance) {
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
	case m.secondary.heldTakeover != "" && m.role == Secondary && !m.doDisksDiffer():
		m.toClaiming(claim{how: TakeOver}, m.secondary.heldTakeover)
	case m.state == Idle:
		m.idle.retryStart()
	case m.state == Unprotected && !m.clock.isSet(timerRetry):
		m.protectAgain()
	}
}

// explainHeldStart returns why the VM is not started on this host now, or "". The causes are the
// host's shutdown, maintenance, an objection of hold.go, a shutdown that is not recorded yet,
// images that may be outdated, and a host with another witness that may run the VM.
func (m *Machine) explainHeldStart() string {
	switch {
	case m.handover.on:
		return hostEnds
	case m.qemu.unmanaged: // the VM already runs here, without colod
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

// toHeld waits in Idle instead of starting the VM, and reports the reason that explainHeldStart
// gives.
func (m *Machine) toHeld(reason string) {
	m.cutSession()
	if m.state != Idle {
		m.become(Idle, NoRole, reason)
		if !m.path.muted {
			m.mute()
		}
	}
	m.idle.wait = waitHeld
	m.reason = reason + "; " + m.explainHeldStart()
	m.out.warn(m.reason)
	m.requests.answerStart(m.reason)
	m.clock.set(timerPoll, m.cfg.RecordPoll)
	m.sendStatus()
}
