package pair

import (
	"colod/coordinator/pair/internal/ownership"
	"colod/coordinator/witness"
)

// A release lets the VM's QEMU keep running without colod. It gives the secondary up, as a move to
// a third host does, and then takes these steps. colod may die in any of them:
//
//   - planUnbind: the VM's network is prepared to work without colod. The next colod finds QEMU,
//     and protects the VM again.
//   - planRecord: the ownership record is changed to say that this host has released the VM. Only
//     the record decides what the next colod does.
//   - Stopped, with stopping.letGo: the VM gets its network back, and then colod forgets QEMU. The
//     next colod repeats both.
//
// So QEMU is never ended under such a record. No host starts the VM a second time either, because
// only the releasing host can tell whether that QEMU still runs.
//
// Terms and names from other files:
//   - m.owner has the newest known ownership record (package ownership). SwapOp is not 0 while a
//     write is in flight, and WitnessDown says that the witness does not answer.
//   - m.planner carries out switchovers, failovers, moves and releases (planned.go). Its step is
//     planNone if none is under way.
//   - m.handover.on says that this host is shutting down (handover.go).
//   - timerGrace is set while the VM is being shut down (shutdown.go).
//   - m.saving is set while the VM's memory is being saved for a snapshot.
//   - m.forced says that this host is the primary without having won the record (force.go).
//   - A swap is a compare-and-swap of the record. A write is unconfirmed if it got no answer, and
//     may still be applied.

// askRelease handles a request to release the VM. It returns why it cannot, or "".
func (m *Machine) askRelease(a Ask) string {
	if m.role != Primary {
		host := m.owner.Record.Primary
		if host == "" {
			host = "the primary's host"
		}
		return "the VM does not run here; release it on host " + host
	}
	switch {
	case m.state != Unprotected && m.state != Protected && m.state != Checkpointing:
		return m.explainBusy()
	case m.planner.op == OpRelease:
		return "another adoption or release is under way"
	case m.planner.step != planNone:
		return "a switchover is under way"
	case m.quit:
		return m.quitWhy
	case m.handover.on:
		return hostEnds
	case m.clock.isSet(timerGrace) || m.qemu.ending != 0:
		return "the VM is being stopped"
	case m.unusable != "":
		return "the secondary is being dropped: " + m.unusable
	case m.qemu.migrating:
		return "another program is migrating the VM"
	case m.saving:
		return savingMemory
	case m.forced:
		return "the ownership record does not name this host yet"
	}
	m.requests.add(a)
	m.planner.plan = plan{op: OpRelease, force: a.Force}
	if m.state == Unprotected {
		m.planner.unbindNetwork()
		return ""
	}
	m.planner.checkWitness()
	return ""
}

// unbindNetwork prepares the VM's network to work without colod.
func (p *planner) unbindNetwork() {
	p.step, p.unbinding = planUnbind, p.m.out.newOp()
	p.m.out.emit(Unbind{Op: p.unbinding, Force: p.force})
}

// handleUnbind continues after unbindNetwork.
func (p *planner) handleUnbind(ev Unbound) {
	switch {
	case ev.Err != "":
		p.abortRelease(ev.Err)
	case p.m.handover.on:
		p.abortRelease(hostEnds)
	default:
		p.step = planRecord
		p.recordRelease()
	}
}

// recordRelease writes the release into the record.
func (p *planner) recordRelease() {
	m := p.m
	if m.owner.SwapOp == 0 {
		m.swapRecord(witness.Record{Primary: m.cfg.Self, Ended: true}, ReleasedOn(m.cfg.Self)+" by an operator: the VM keeps running without colod")
	}
}

// handleReleaseEvent handles the events of the step planRecord, and reports whether ev was one.
// While the outcome of a write is unknown, the VM continues here, which is safe under either
// record. Another write settles it.
func (p *planner) handleReleaseEvent(ev Event) bool {
	m := p.m
	if p.step != planRecord {
		return false
	}
	switch ev := ev.(type) {
	case Swapped:
		switch {
		case m.owner.IsReleasedHere():
			m.toStopped(m.owner.Record.Reason, stopKeep)
		case ev.Outcome == SwapUnknown, ev.Outcome == SwapFailed && m.owner.HasUnconfirmedWrite():
			m.clock.set(timerSwitch, m.cfg.RecordPoll)
		case ev.Outcome == SwapFailed:
			p.abortRelease("the ownership record cannot be written: " + ev.Err)
		case m.owner.Record.Primary == m.cfg.Self && m.owner.Record.Secondary == "" && !m.owner.Record.Ended:
			// The swap was lost, but the record still names only this host, so try again.
			p.recordRelease()
		default:
			m.checkRecordUnprotected(RecordRead{})
			p.abortRelease("the ownership record was changed meanwhile: " + m.owner.Record.String())
		}
		return true
	case expired:
		if ev.t == timerSwitch {
			p.recordRelease()
			return true
		}
	}
	return false
}

// abortRelease gives the release up. The VM continues here, and is protected again if it was
// before.
func (p *planner) abortRelease(why string) {
	m := p.m
	if m.state == Unprotected {
		m.clock.set(timerRetry, m.cfg.RetryMin)
	}
	p.abort(why)
}

// ReleasedOn returns how the reason in the ownership record begins when the VM was released on a
// host. The VM may still run there without colod.
func ReleasedOn(host string) string { return ownership.FormatReleased(host) }

// IsReleased reports whether the ownership record says that the VM was released on its primary's
// host, where it may still run without colod.
func IsReleased(r witness.Record) bool { return r.Ended && ownership.IsReleasedOn(r.Reason, r.Primary) }
