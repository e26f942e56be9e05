package pair

import (
	"strings"

	"colod/internal/wiretext"
)

// admit takes an operator's wish. A wish that only the speaker can fulfil is
// passed on to it. It reports whether the state is to see the event: never.
func (m *Machine) admit(a Ask) bool {
	m.wish.override(a)
	a.Force = a.Force || a.Op == OpStart && a.Wished && m.wish.isChosen()
	refusal := "this operation is not known"
	if o := operationOf(a.Op); o != nil {
		refusal = o.ask(m, a)
	}
	if refusal != "" {
		if a.Op == OpStop && a.Wished { // only this host knows that no shutdown has begun for a choice
			m.wish.finish()
		}
		m.requests.reply(a, refusal)
	}
	return false
}

func (m *Machine) askProtect(a Ask) string {
	switch {
	case m.state == Protected || m.state == Checkpointing:
		m.requests.reply(a, "")
	case m.state == Syncing:
		m.choice.asked = true
		m.requests.add(a)
	case m.state == Solo:
		if why := m.cannotProtect(); why != "" {
			return why
		}
		m.choice.permanentErr, m.choice.failures = "", 0
		m.requests.add(a)
		m.choice.begin(true)
	case m.state == Standby && m.requests.forward(a):
		m.requests.addForwarded(a)
	default:
		return m.busy()
	}
	return ""
}

func (m *Machine) askCheckpoint(a Ask) string {
	switch {
	case m.state != Protected && m.state != Checkpointing:
		return m.busy()
	case m.role == Speaker && m.vm.paused:
		return m.whyPaused() + ", and a checkpoint would resume it"
	case m.role == Speaker:
		m.request(reasonManual)
		m.requests.add(a)
	case m.requests.forward(a):
		m.requests.reply(a, "")
	default:
		return "host " + m.Partner() + " does not answer"
	}
	return ""
}

func (m *Machine) askFailover(a Ask) string {
	switch {
	case m.state != Protected && m.state != Checkpointing:
		return "there is no secondary that could take over; " + m.state.Describe(m.reason)
	case m.secondary.heldTakeover != "":
		m.requests.add(a)
		m.toClaiming(claim{how: TakeOver}, "takeover asked for by an operator: "+m.secondary.heldTakeover)
	case !m.peers.isUp(m.Partner()):
		return "host " + m.Partner() + " does not answer"
	case m.role == Speaker:
		if why := m.unreached(m.with, "colod migrate VM --force"); why != "" {
			return why
		}
		if why := m.damaged(m.with); why != "" {
			return why + "; colod migrate VM --force moves the VM anyway"
		}
		return m.planner.beginFailover(a)
	default:
		m.requests.forward(a)
		m.requests.addForwarded(a)
	}
	return ""
}

// askStart handles a request to start the guest, or to adopt it.
//
// An adoption takes a VM that runs the guest here without colod. It goes the way of a start, and
// LaunchVM takes that VM instead of launching a second one. The driver notes the VM before it asks,
// so the next colod knows of an interrupted adoption (VMFound.Outside). It continues the adoption
// if the record names this node by then, and leaves the guest alone otherwise.
func (m *Machine) askStart(a Ask) string {
	if m.handover.on {
		return hostEnds
	}
	if why := m.wish.refuseStart(a); why != "" && m.vm.isGone() && m.role == NoRole {
		return why
	}
	if m.drain.on && !a.Wished && (m.state == Stopped || m.state == Standby) {
		return wiretext.ExplainDrained(m.cfg.Self)
	}
	if m.clock.isSet(timerGrace) {
		return beingShutDown + "; start it when it has stopped"
	}
	if why := m.peers.explainRival(); why != "" && (m.state == Idle || m.state == Stopped) {
		return why
	}
	if m.vm.id == 0 && m.peers.explainRunningGuest() == "" {
		if why := m.hold.admit(a); why != "" {
			return why
		}
	}
	switch m.state {
	case Idle:
		if m.owner.Known && m.vm.id == 0 && m.vm.ending == 0 && m.owner.OtherCopy() != "" && (m.idle.wait == waitHeld || m.idle.wait == waitTakeover) {
			return m.startFromLocalDisks(a)
		}
		if m.idle.wait == waitFormer && a.Force && !m.owner.Record.Exists() {
			return m.startFromLocalDisks(a)
		}
		if m.idle.wait == waitLinks {
			m.requests.add(a)
			return ""
		}
		if m.idle.wait != waitHeld {
			return m.busy()
		}
		if why := m.checkLocalImages(a); why != "" {
			return why
		}
		m.requests.add(a)
		m.startRequested, m.idle.wait = true, waitFacts
		m.idle.chooseState()
	case Stopped:
		m.requests.add(a)
		if m.owner.Record.Exists() && m.owner.Record.Speaker != m.cfg.Self {
			// The guest ran elsewhere last. What the disks here are worth is told with the record.
			m.stopped.asked = &a
			m.rereadRecord()
			return ""
		}
		m.stopped.startOrRefuse(a)
	case Solo, Syncing, Protected, Checkpointing:
		m.requests.reply(a, "")
	case Standby:
		return m.startFromLocalDisks(a)
	case Claiming:
		if m.vm.id != 0 || a.Op != OpStart {
			return m.busy()
		}
		m.requests.add(a) // the claim is for a start
	case Promoting:
		m.requests.add(a)
		if m.promoting.launching && m.vm.launching == 0 && m.vm.ending == 0 && m.clock.isSet(timerRetry) {
			m.clock.clear(timerRetry)
			m.promoting.launchVM() // it waits to be tried again
		}
	default:
		return m.busy()
	}
	return ""
}

// askAlone gives the secondary up in the way in which one is given up that no longer follows.
func (m *Machine) askAlone(a Ask) string {
	switch {
	case m.role != Speaker:
		return m.busy()
	case m.state == Solo:
		m.requests.reply(a, "")
	case m.state == Protected || m.state == Checkpointing:
		m.requests.add(a)
		if a.Why == "" {
			a.Why = "an operator releases the VM"
		}
		if !m.saving { // else that host is to have the VM again
			m.choice.demote(m.with)
		}
		m.remedy.dropSecondary(a.Why)
	case m.state == Claiming || m.state == Promoting:
		m.requests.add(a)
	default:
		return m.busy()
	}
	return ""
}

func (m *Machine) busy() string {
	return "not possible now; " + m.state.Describe(m.reason)
}

// Describe returns the state and its reason as the end of a refusal.
func (s State) Describe(reason string) string {
	if cause, ok := strings.CutPrefix(reason, wiretext.NotProtected); ok && s == Solo {
		return "the VM is unprotected, because " + cause
	}
	switch s {
	case Syncing:
		return "the VM is being copied to the other host"
	case Standby, Fenced, Idle:
		return "this host has no copy of the VM: " + reason
	case Claiming, Promoting, Switching:
		return "the VM is moving or starting: " + reason
	}
	return "the VM is " + s.Word() + ": " + reason
}
