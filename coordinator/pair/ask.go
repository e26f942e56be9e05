package pair

// This file accepts or refuses operators' requests (Ask). ops.go lists the handler of each
// operation. A handler named ask... returns why the request is refused, or "" if it has answered
// the request or queued it for a later answer.
//
// Terms and names from other files:
//   - A host in Ready has no copy of the VM.
//   - m.qemu is the local QEMU (local_qemu.go). Its id is 0 if there is none. Fields such as
//     launching and ending have the number of an action that is under way, or 0.
//   - m.requests.forward sends a request to the primary's host, and reports whether it could. add
//     and addForwarded keep a request for a later answer (requests.go).
//   - A wish is a stored request to restart the VM (wish.go). Ask.Wished marks the requests that
//     are its steps.
//   - m.choice is the state of the search for a secondary's host (chooser.go). Its demote has other
//     hosts tried first.
//   - m.handover.on says that this host is shutting down (handover.go).
//   - A drained host (m.drain.on) refuses secondaries and planned moves, because an operator is
//     emptying it (drain.go).
//   - m.saving is set while the VM's memory is being saved for a snapshot.
//   - m.idle.wait says what a host without a role waits for (idle.go).

// admit hands an operator's request to the handler of its operation, and replies if the handler
// refuses. A request that only the primary can fulfil is passed on to the primary's host. The
// result says whether the present state is to see the event too, and is always false.
func (m *Machine) admit(a Ask) bool {
	m.wish.override(a) // a request to end the VM cancels a stored restart (wish.go)
	// The start of a stored restart is forced if an operator has chosen the images here.
	a.Force = a.Force || a.Op == OpStart && a.Wished && m.wish.isChosen()
	refusal := "this operation is not known"
	if o := operationOf(a.Op); o != nil {
		refusal = o.ask(m, a)
	}
	if refusal != "" {
		// An operator's choice of disks begins with a shutdown (selection.go). Only this host knows
		// that it has refused that shutdown, so it ends the stored restart.
		if a.Op == OpStop && a.Wished {
			m.wish.finish()
		}
		m.requests.reply(a, refusal)
	}
	return false
}

// askProtect handles a request to give the VM a secondary.
func (m *Machine) askProtect(a Ask) string {
	switch {
	case m.state == Protected || m.state == Checkpointing:
		m.requests.reply(a, "")
	case m.state == Syncing:
		m.choice.asked = true
		m.requests.add(a)
	case m.state == Unprotected:
		if why := m.explainCannotProtect(); why != "" {
			return why
		}
		m.choice.permanentErr, m.choice.failures = "", 0
		m.requests.add(a)
		m.choice.begin(true)
	case m.state == Ready && m.requests.forward(a):
		m.requests.addForwarded(a)
	default:
		return m.explainBusy()
	}
	return ""
}

// askCheckpoint handles a request for a checkpoint.
func (m *Machine) askCheckpoint(a Ask) string {
	switch {
	case m.state != Protected && m.state != Checkpointing:
		return m.explainBusy()
	case m.role == Primary && m.qemu.paused:
		return m.whyPaused() + ", and a checkpoint would resume it"
	case m.role == Primary:
		m.requestCheckpoint(reasonManual)
		m.requests.add(a)
	case m.requests.forward(a):
		m.requests.reply(a, "")
	default:
		return "host " + m.Partner() + " does not answer"
	}
	return ""
}

// askFailover handles a request that the secondary take over.
func (m *Machine) askFailover(a Ask) string {
	switch {
	case m.state != Protected && m.state != Checkpointing:
		return "there is no secondary that could take over; " + m.state.Describe(m.reason)
	case m.awaitsDiskChoice():
		return m.explainDiskChoice()
	case m.secondary.heldTakeover != "":
		// The primary is lost, and only maintenance has kept this secondary from taking over.
		m.requests.add(a)
		m.toClaiming(claim{how: TakeOver}, "takeover asked for by an operator: "+m.secondary.heldTakeover)
	case !m.peers.isUp(m.Partner()):
		return "host " + m.Partner() + " does not answer"
	case m.role == Primary:
		if why := m.explainUnreachable(m.partner, "colod migrate VM --force"); why != "" {
			return why
		}
		if why := m.explainDamage(m.partner); why != "" {
			return why + "; colod migrate VM --force moves the VM anyway"
		}
		return m.planner.beginFailover(a)
	default:
		m.requests.forward(a)
		m.requests.addForwarded(a)
	}
	return ""
}

// askStart handles a request to start the VM, or to adopt it.
//
// An adoption takes a QEMU that runs the VM here without colod. It follows the steps of a start,
// and LaunchQEMU takes that QEMU instead of launching a second one. The driver notes the QEMU
// before it sends the request, so the next colod knows of an interrupted adoption
// (QEMUFound.Outside). That colod continues the adoption if the ownership record names this host by
// then, and leaves the VM alone otherwise.
func (m *Machine) askStart(a Ask) string {
	if m.handover.on {
		return hostEnds
	}
	if why := m.wish.refuseStart(a); why != "" && m.qemu.isGone() && m.role == NoRole {
		return why
	}
	if m.drain.on && !a.Wished && (m.state == Stopped || m.state == Ready) {
		return ExplainDrained(m.cfg.Self)
	}
	if m.clock.isSet(timerGrace) { // the grace period of a shutdown runs
		return beingShutDown + "; start it when it has stopped"
	}
	// A host that uses another witness may run the VM (stranger.go).
	if why := m.peers.explainRival(); why != "" && (m.state == Idle || m.state == Stopped) {
		return why
	}
	// The VM would boot from its disks, to which its settings may object (hold.go).
	if m.qemu.id == 0 && m.peers.explainRunningVM() == "" {
		if why := m.hold.admit(a); why != "" {
			return why
		}
	}
	switch m.state {
	case Idle:
		// This host has no QEMU, and waits while the record names another host that may have a
		// copy. The operator's start ends that wait.
		if m.owner.Known && m.qemu.id == 0 && m.qemu.ending == 0 && m.owner.OtherCopy() != "" && (m.idle.wait == waitHeld || m.idle.wait == waitTakeover) {
			return m.startFromLocalDisks(a)
		}
		// With --force, do not wait for the other hosts' records of a replaced witness.
		if m.idle.wait == waitFormer && a.Force && !m.owner.Record.Exists() {
			return m.startFromLocalDisks(a)
		}
		if m.idle.wait == waitLinks { // the VM starts in a moment anyway
			m.requests.add(a)
			return ""
		}
		if m.idle.wait != waitHeld {
			return m.explainBusy()
		}
		if why := m.checkLocalImages(a); why != "" {
			return why
		}
		m.requests.add(a)
		m.startRequested, m.idle.wait = true, waitFacts
		m.idle.chooseState()
	case Stopped:
		m.requests.add(a)
		if m.owner.Record.Exists() && m.owner.Record.Primary != m.cfg.Self {
			// The VM last ran on another host. The driver reports the state of the local images
			// with the next read of the record.
			m.stopped.asked = &a
			m.rereadRecord()
			return ""
		}
		m.stopped.startOrRefuse(a)
	case Unprotected, Syncing, Protected, Checkpointing:
		m.requests.reply(a, "")
	case Ready:
		return m.startFromLocalDisks(a)
	case Claiming:
		if m.qemu.id != 0 || a.Op != OpStart {
			return m.explainBusy()
		}
		m.requests.add(a) // the claim is for a start
	case Promoting:
		m.requests.add(a)
		if m.promoting.launching && m.qemu.launching == 0 && m.qemu.ending == 0 && m.clock.isSet(timerRetry) {
			m.clock.clear(timerRetry)
			m.promoting.launchQEMU() // do not wait for the retry of a failed launch
		}
	default:
		return m.explainBusy()
	}
	return ""
}

// askAlone handles a request to run the VM unprotected. The secondary is given up in the same way
// as a secondary that no longer follows the primary.
func (m *Machine) askAlone(a Ask) string {
	switch {
	case m.role != Primary:
		return m.explainBusy()
	case m.state == Unprotected:
		m.requests.reply(a, "")
	case m.state == Protected || m.state == Checkpointing:
		m.requests.add(a)
		if a.Why == "" {
			a.Why = "an operator releases the VM"
		}
		if !m.saving { // after a snapshot, the same host is to run the secondary again
			m.choice.demote(m.partner)
		}
		m.remedy.dropSecondary(a.Why)
	case m.state == Claiming || m.state == Promoting:
		m.requests.add(a)
	default:
		return m.explainBusy()
	}
	return ""
}

// explainBusy returns the refusal of a request that the present state does not allow.
func (m *Machine) explainBusy() string {
	if m.state == Idle && !m.owner.Known && m.owner.WitnessDown {
		return "not possible now; the witness has not answered since colod started on this host"
	}
	return "not possible now; " + m.state.Describe(m.reason)
}

// Describe returns the state and its reason as the end of a refusal.
func (s State) Describe(reason string) string {
	if cause, ok := CutNotProtected(reason); ok && s == Unprotected {
		return "the VM is unprotected, because " + cause
	}
	switch s {
	case Syncing:
		return "the VM is being copied to the other host"
	case Ready, Fenced, Idle:
		return "this host has no copy of the VM: " + reason
	case Claiming, Promoting, Switching:
		return "the VM is moving or starting: " + reason
	}
	return "the VM is " + s.Word() + ": " + reason
}
