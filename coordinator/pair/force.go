package pair

import "colod/coordinator/witness"

// This file handles colod failover --force. An operator may make a host the primary although it
// cannot win the ownership record, because the witness does not answer. This is the one exception
// to the rule that the record decides, and the operator is responsible for making sure that the
// other host sends no output. The record is written as soon as possible. If another host has won it
// by then, the local QEMU is ended.
//
// Terms and names from other files:
//   - m.owner has the newest known ownership record (package ownership). SwapOp is not 0 while a
//     write is in flight, and WitnessDown says that the witness does not answer.
//   - In Claiming, this host tries to win the record. It then fences the other host if that is
//     configured, as by cutting its power (claiming.go).
//   - A record is stale if the witness went back to an older one. m.claiming.against is the
//     generation of a record that the operator overrules.
//   - m.qemu is the local QEMU (local_qemu.go). Its id is 0 if there is none. Fields such as
//     launching and ending have the number of an action that is under way, or 0.
//   - The stage says whether QEMU must be launched or leave COLO first (promoting.go). Alone,
//     Released and TakeOver (type How) say that a new unprotected primary had no other copy, was
//     the primary, or was the secondary. That decides what becomes of its held output.
//   - In Fenced, this host blocks the output of its own QEMU, and ends that QEMU.

// askForce handles an operator's forced failover. What is forced depends on the state: skipping the
// fencing, continuing without the record, starting from the local disks, or overwriting a stale
// record. It returns why the request is refused, or "".
func (m *Machine) askForce(a Ask) string {
	switch {
	case m.forced && (m.state == Promoting || m.state == Unprotected):
		// This host is the primary without the record already.
		m.requests.add(a)
		m.answerForce()
		return ""
	case m.awaitsDiskChoice():
		m.requests.add(a)
		m.chooseSecondaryDisks()
		return ""
	case m.followsOtherDisks():
		// A claim ends the session. If this host then cannot reach the witness, the primary wins,
		// even if it hangs. So the record is read first.
		m.requests.add(a)
		m.secondary.isChosen = true
		m.rereadRecord()
		return ""
	case m.state == Claiming && m.claiming.won:
		// The record is won, so the force only skips the fencing.
		m.requests.add(a)
		m.out.warn("forced by an operator: host " + m.claiming.host + " is not fenced")
		m.claiming.gaveUp = true
		m.claiming.finish()
		return ""
	case m.state == Claiming && !m.owner.MustReread && m.owner.SwapOp != 0 && m.claiming.tries < 2:
		// A write is in flight, and the witness has not failed often enough to count as lost.
		return "the ownership record is being written; --force is only for a witness that does not answer"
	case m.state == Claiming:
		how, reason := m.claiming.how, "forced by an operator: "+m.claiming.reason
		m.requests.add(a)
		if !m.qemu.isActive() {
			m.force(promoteLaunch, Alone, reason+"; QEMU on this host is gone, so the VM is started again")
			return ""
		}
		m.force(m.claiming.stage(), how, reason)
		return ""
	case m.state == Idle && m.hasHandedOverQEMU():
		// The QEMU here is the paused former primary of a switchover (kept.go).
		return m.continueKept(a)
	case m.state == Idle && m.qemu.isActive() && m.qemu.finding == 0:
		// colod has found a running QEMU at its start, and the record has not let it continue.
		for _, name := range m.peers.order {
			// A host that answers prevents the force, unless the record cannot decide and that host
			// is known not to act as the primary. The record cannot decide if it is stale, or if
			// the QEMU here was the primary under a witness that has since been replaced. The new
			// witness may have been made from an old backup.
			s := m.peers.lastStatus(name)
			canRecordDecide := !m.owner.IsStale() && !m.ranUnderFormerWitness()
			mayBePrimary := s == nil || s.Role == Primary && s.State != Claiming
			if m.peers.isUp(name) && (canRecordDecide || mayBePrimary) {
				return "host " + name + " answers: stop it there first, or let it take over"
			}
		}
		m.requests.add(a)
		// The new witness's record may name another host, which would end this QEMU. So
		// reconcileForcedRecord may overwrite this one generation of the record, but no later one.
		if m.ranUnderFormerWitness() {
			m.claiming.against = m.owner.Record.Generation
		}
		m.force(promoteFree, Alone, "forced by an operator: the copy on this host becomes the primary")
		return ""
	case (m.state == Idle || m.state == Ready) && m.qemu.id == 0 && m.qemu.ending == 0 && m.qemu.finding == 0:
		// This host is known to have no QEMU, so the VM has to boot.
		return m.startFromLocalDisks(a)
	case m.role == Primary && (m.state == Unprotected || m.state == Protected || m.state == Checkpointing) && m.owner.SwapOp == 0:
		// The VM runs here. If the read shows that the witness went back to an older record,
		// rewriteStaleRecord writes the newest one again.
		m.requests.add(a)
		m.owner.RewriteRequested = true
		m.rereadRecord()
		return ""
	case m.state == Unprotected || m.state == Protected || m.state == Checkpointing || m.state == Syncing:
		return "there is nothing to force; " + m.state.Describe(m.reason)
	}
	return "this host has no copy that can become the primary; " + m.state.Describe(m.reason)
}

// force makes this host the primary without the witness's consent, and warns of the risk.
func (m *Machine) force(stage promoteStage, how How, reason string) {
	m.out.warn("this host is the primary without the witness's consent (" + m.owner.Record.String() + "): if another host is primary too, clients get answers from both")
	m.promoteBeforeRecord(stage, how, reason)
}

// promoteBeforeRecord makes this host the unprotected primary before the record is won, and keeps
// trying to win the record.
func (m *Machine) promoteBeforeRecord(stage promoteStage, how How, reason string) {
	m.forced = true
	m.owner.AbandonSwap()
	m.clock.set(timerForce, m.cfg.RecordPoll)
	m.toPromoting(stage, how, reason)
}

// reconcileForcedRecord handles the result of a read or swap while this host is the primary without
// having won the record. It writes this host into the record, or ends the local QEMU if the record
// forbids that.
func (m *Machine) reconcileForcedRecord(ev Event) {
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
		if m.state == Unprotected && !m.clock.isSet(timerRetry) {
			m.protectAgain()
		}
	case m.owner.IsClaimable(), m.claiming.overrulesRecord():
		m.swapRecord(witness.Record{Primary: m.cfg.Self}, m.reason)
	default:
		m.toFenced("another host has taken over: " + m.owner.Record.String())
	}
}

// forceAgain reads the record again, as the next attempt to win it for a forced primary.
func (m *Machine) forceAgain() {
	if m.forced {
		m.rereadRecord()
		m.clock.set(timerForce, m.cfg.RecordPoll)
	}
}

// answerForce answers the requests for a forced failover once the VM runs here.
func (m *Machine) answerForce() {
	if m.state == Unprotected {
		m.requests.answer(OpForce, "")
	}
}

// Forced reports whether this host acts as the unprotected primary without having won the ownership
// record.
func (m *Machine) Forced() bool { return m.forced }
