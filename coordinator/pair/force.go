package pair

import "colod/coordinator/arbiter"

// An operator may make a node speak that cannot win the record because the
// arbiter does not answer. It is the one exception from the rule that the
// record decides, and the operator answers for the other node being silent.
// The record is written as soon as that can be done; if another node has it,
// the guest here is ended.

func (m *Machine) askForce(a Ask) string {
	switch {
	case m.forced && (m.state == Promoting || m.state == Solo):
		m.requests.add(a)
		m.answerForce()
		return ""
	case m.state == Claiming && m.claiming.won:
		m.requests.add(a)
		m.out.warn("forced by an operator: host " + m.claiming.node + " is not fenced")
		m.claiming.gaveUp = true
		m.claiming.finish()
		return ""
	case m.state == Claiming && !m.owner.MustReread && m.owner.SwapOp != 0 && m.claiming.tries < 2:
		return "the ownership record is being written; --force is only for a witness that does not answer"
	case m.state == Claiming:
		how, reason := m.claiming.how, "forced by an operator: "+m.claiming.reason
		m.requests.add(a)
		if !m.vm.isActive() {
			m.force(promoteLaunch, Alone, reason+"; QEMU on this host is gone, so the VM is started again")
			return ""
		}
		m.force(m.claiming.stage(), how, reason)
		return ""
	case m.state == Idle && m.keeps():
		return m.continueKept(a)
	case m.state == Idle && m.vm.isActive() && m.vm.finding == 0:
		for _, name := range m.peers.order {
			if s := m.peers.lastStatus(name); m.peers.isUp(name) && (!m.owner.IsStale() && !m.ranUnderFormerArbiter() || s == nil || s.Role == Speaker && s.State != Claiming) {
				return "host " + name + " answers: stop it there first, or let it take over"
			}
		}
		m.requests.add(a)
		if m.ranUnderFormerArbiter() {
			m.claiming.against = m.owner.Record.Generation
		}
		m.force(promoteFree, Alone, "forced by an operator: the copy on this host becomes the primary")
		return ""
	case (m.state == Idle || m.state == Standby) && m.vm.id == 0 && m.vm.ending == 0 && m.vm.finding == 0:
		return m.startFromLocalDisks(a)
	case m.role == Speaker && (m.state == Solo || m.state == Protected || m.state == Checkpointing) && m.owner.SwapOp == 0:
		m.requests.add(a)
		m.owner.RewriteRequested = true
		m.rereadRecord()
		return ""
	case m.state == Solo || m.state == Protected || m.state == Checkpointing || m.state == Syncing:
		return "there is nothing to force; " + m.state.Describe(m.reason)
	}
	return "this host has no copy that can become the primary; " + m.state.Describe(m.reason)
}

func (m *Machine) force(stage promoteStage, how How, reason string) {
	m.out.warn("this host is the primary without the witness's consent (" + m.owner.Record.String() + "): if another host is primary too, clients get answers from both")
	m.ahead(stage, how, reason)
}

// ahead speaks before the record is won, and goes on trying to win it.
func (m *Machine) ahead(stage promoteStage, how How, reason string) {
	m.forced = true
	m.owner.AbandonSwap()
	m.clock.set(timerForce, m.cfg.RecordPoll)
	m.toPromoting(stage, how, reason)
}

// forcedRecord brings the record up to what was forced.
func (m *Machine) forcedRecord(ev Event) {
	switch ev := ev.(type) {
	case RecordRead:
		if ev.Err != "" || m.owner.SwapOp != 0 {
			return
		}
	case Swapped:
		if ev.Outcome != SwapWon && ev.Outcome != SwapLost {
			return
		}
	}
	switch {
	case m.owner.Record.Ended:
		m.toStopped(m.owner.Record.Reason, stopEnd)
	case m.owner.OwnsAlone():
		m.forced = false
		m.clock.clear(timerForce)
		m.out.warn("the ownership record now names only this host")
		if m.state == Solo && !m.clock.isSet(timerRetry) {
			m.protectAgain()
		}
	case m.owner.IsClaimable(), m.claiming.overrulesRecord():
		m.swapRecord(arbiter.Record{Speaker: m.cfg.Self}, m.reason)
	default:
		m.toFenced("another host has taken over: " + m.owner.Record.String())
	}
}

// forceAgain tries again to write what was forced.
func (m *Machine) forceAgain() {
	if m.forced {
		m.rereadRecord()
		m.clock.set(timerForce, m.cfg.RecordPoll)
	}
}

func (m *Machine) answerForce() {
	if m.state == Solo {
		m.requests.answer(OpForce, "")
	}
}

// Forced reports whether this node speaks without having won the record.
func (m *Machine) Forced() bool { return m.forced }
