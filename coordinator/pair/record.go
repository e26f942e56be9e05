package pair

import (
	"fmt"

	"colod/coordinator/pair/identity"
	"colod/coordinator/witness"
)

// This file reads and writes the ownership record for all states. A swap is a compare-and-swap at
// the witness. A stale record is one that went back, as after the witness was restored from a
// backup, or that a namesake has written over this host's record. Package ownership keeps the data.
//
// A namesake is another machine with this host's name. The record's generation grows with each
// write. Machine.forced is set while this host is the primary without having won the record
// (force.go).
//
// Terms and names from other files:
//   - Usurped means that a namesake has written the record. A stranger is a host that uses another
//     witness.
//   - m.claiming.against is the generation of a record that an operator overrules, or 0.
//   - takeResult reports whether a result is that of the awaited action, and then ends the wait.

// swapRecord asks the witness to replace the ownership record with next.
func (m *Machine) swapRecord(next witness.Record, reason string) {
	next.Reason = clip(identity.StripMark(reason))
	a := Swap{Op: m.out.newOp()}
	if m.owner.IsStale() && m.mayRewriteRecord() {
		a.Prev, a.Next = m.owner.BeginRewrite(a.Op, m.peers.newestGeneration(), next)
	} else {
		a.Prev, a.Next = m.owner.BeginSwap(a.Op, next)
	}
	// An operator has forced outdated images, has overruled the record, or creates a deleted VM
	// again. Stamp adds this machine's mark to the record's reason (package identity).
	overrules := m.disks.Forced || m.claiming.overrulesRecord() || m.owner.IsDeleted() && !next.Ended
	a.Next = m.owner.Stamp(identity.Write{Overrules: overrules, HasQEMU: m.qemu.id != 0})
	m.out.emit(a)
}

// rejectStaleRecord turns an answer with a stale record into an error. If this host may overwrite
// the stale record, a read returns the newest known record instead.
func (m *Machine) rejectStaleRecord(ev Event) Event {
	switch ev := ev.(type) {
	case RecordRead:
		m.owner.DetectNewWitness(ev.Witness)
		// This host has no QEMU, and the awaited read shows a record of the known generation, under
		// which its primary serves clients. That record may differ from the known one.
		if ev.Op == m.owner.ReadOp && ev.Err == "" && m.qemu.id == 0 && ev.Record.Generation == m.owner.Record.Generation && m.peers.isPrimaryServing(ev.Record) {
			// A restored witness has given this generation out twice. The primary cannot see that,
			// so this host gives way. The histories decide whether its disks may be overwritten.
			m.owner.Learn(ev.Record)
		}
		if ev.Op != m.owner.ReadOp || ev.Err != "" || !m.owner.DetectStaleRead(ev.Record) {
			return ev
		}
		if m.mayRewriteRecord() {
			ev.Record = m.owner.Record
		} else {
			ev.Err = m.reportStaleRecord()
		}
		return ev
	case Swapped:
		answered := ev.Outcome == SwapWon || ev.Outcome == SwapLost
		if ev.Op == m.owner.SwapOp && answered && m.owner.DetectStaleSwap(ev.Record) {
			ev.Outcome, ev.Err = SwapFailed, m.reportStaleRecord()
		}
		return ev
	}
	return ev
}

// observeRead stores the result of a read, and reports whether the state's handler is to see it.
func (m *Machine) observeRead(ev RecordRead) bool {
	m.setWitness(ev.Witness)
	if !takeResult(&m.owner.ReadOp, ev.Op) {
		return false
	}
	if ev.Err != "" {
		why := "the ownership record cannot be read: " + ev.Err
		if !m.owner.WitnessDown { // warn once, because reads are repeated
			m.out.warn(why)
		}
		m.owner.WitnessDown = true
		m.answerRewrite(why)
		return true
	}
	m.owner.FinishRead(ev.Record)
	if m.forced {
		m.reconcileForcedRecord(ev)
		return false
	}
	m.rewriteStaleRecord()
	return true
}

// observeSwap stores the result of a swap, and reports whether the state's handler is to see it.
func (m *Machine) observeSwap(ev Swapped) bool {
	m.setWitness(ev.Witness)
	if !takeResult(&m.owner.SwapOp, ev.Op) {
		return false
	}
	switch ev.Outcome {
	case SwapWon, SwapLost:
		m.owner.FinishSwap(ev.Record, ev.Outcome == SwapWon)
		if m.state == Protected || m.state == Checkpointing {
			// If the record was written again, the secondary renews its note that its disks are
			// current.
			m.sendStatus()
		}
	default:
		if !m.owner.WitnessDown {
			m.out.warn(fmt.Sprintf("the ownership record cannot be written (%s): %s", ev.Outcome, ev.Err))
		}
		m.owner.FailSwap(ev.Outcome != SwapFailed)
	}
	m.answerRewrite(ev.Err)
	if m.forced {
		m.reconcileForcedRecord(ev)
		return false
	}
	return true
}

// readRecord reads the record, unless a read is in flight.
func (m *Machine) readRecord() {
	if m.owner.ReadOp == 0 {
		m.owner.BeginRead(m.out.newOp(), m.peers.newestGeneration(), m.clock.now)
		m.out.emit(ReadRecord{Op: m.owner.ReadOp})
	}
}

// rereadRecord reads the record, and ignores the result of any earlier read.
func (m *Machine) rereadRecord() {
	m.owner.ReadOp = 0
	m.readRecord()
}

// catchUpRecord reads the record for as long as another host knows a newer one.
func (m *Machine) catchUpRecord() {
	if m.peers.anyReportsHigherGeneration() {
		m.readRecord()
		m.clock.set(timerBehind, m.cfg.RecordPoll)
	}
}

// mayRewriteRecord reports whether this host may overwrite a stale record. Either the newest known
// record or an operator's decision has to allow that.
func (m *Machine) mayRewriteRecord() bool {
	isOwner := m.owner.MayRewrite(m.peers.newestGeneration()) || m.stopped.hasEndedLastCopy()
	claimOverrules := m.state == Claiming && m.claiming.against != 0
	isStarting := m.state == Stopped && m.stopped.starting
	return isOwner || m.forced || m.owner.RewriteRequested || claimOverrules || isStarting
}

// hasEndedLastCopy reports whether the VM was shut down here, which is still to be recorded, and
// has not continued on the secondary's host. That host is connected, and has no QEMU.
func (st *stoppedState) hasEndedLastCopy() bool {
	m := st.m
	return m.state == Stopped && st.record && m.owner.Record.Primary == m.cfg.Self &&
		m.peers.hasNoQEMU(m.owner.Record.Secondary) && !m.peers.knowsNewerRecord()
}

// reportStaleRecord returns what is wrong with the witness's record and what an operator can do. A
// host that waits for the record also shows this as its reason.
func (m *Machine) reportStaleRecord() string {
	if m.owner.IsUsurped() {
		return explainNamesake(m.cfg.Self, m.cfg.VM)
	}
	where := "On the host that has the VM"
	if !m.peers.knowsNewerRecord() {
		where = "If host " + m.owner.Record.Primary + " has the VM, run there"
	}
	why := fmt.Sprintf("the ownership record went back from generation %d to %s, as after the restore of an older backup of the witness. %s: colod failover %s --force",
		m.peers.newestGeneration(), m.owner.StaleRecord(), where, m.cfg.VM)
	if m.state == Idle || m.state == Ready || m.state == Claiming {
		m.reportWait(why, true)
		m.ready.runsOn = "" // the reason is set again once the record is no longer stale
	}
	if m.state == Idle {
		m.idle.wait = waitFacts
	}
	return why
}

// ranUnderFormerWitness reports whether the QEMU found here was the primary by the record of a
// replaced witness. The new witness may have been made from an old backup.
func (m *Machine) ranUnderFormerWitness() bool {
	return m.qemu.id != 0 && m.owner.WasPrimaryAtFormerWitness()
}

// rewriteStaleRecord writes the newest record again if this host is the primary and the witness
// holds a stale record.
func (m *Machine) rewriteStaleRecord() {
	serves := m.role == Primary && (m.state == Unprotected || m.state == Protected || m.state == Checkpointing)
	switch {
	case !serves || m.owner.SwapOp != 0:
	case m.owner.IsStale():
		if m.owner.IsUsurped() {
			m.out.emit(Note{Text: explainNamesake(m.cfg.Self, m.cfg.VM)})
		}
		m.swapRecord(witness.Record{Primary: m.owner.Record.Primary, Secondary: m.owner.Record.Secondary}, "written again: the witness had an older record")
	case m.owner.RewriteRequested:
		m.answerRewrite("there is nothing to force; " + m.state.Describe(m.reason))
	}
}

// answerRewrite answers an operator's request to write the record again.
func (m *Machine) answerRewrite(err string) {
	if m.owner.RewriteRequested {
		m.owner.RewriteRequested = false
		m.requests.answer(OpForce, err)
	}
}

// setWitness stores the identity of this host's witness, and warns of hosts that use another
// witness.
func (m *Machine) setWitness(id string) {
	if id == "" || id == m.owner.Witness {
		return
	}
	m.owner.DetectNewWitness(id)
	m.owner.Witness = id
	m.sendStatus()
	for _, name := range m.Strangers() {
		m.out.warn(m.peers.explainStranger(name))
	}
}
