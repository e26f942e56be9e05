package pair

// This file handles a copy of the VM that has become useless although its QEMU still exists: QEMU
// does not answer, a disk has failed, KVM cannot run the VM, or the secondary sends no output. The
// remedy depends on the role, and on whether another copy can continue.
//
// The event QEMUHung has three cases: QEMU waits for the other host's disk (Disk), QEMU does not
// answer (Slow), or the local copy is broken, as by a failed disk (neither). timerGrace is set
// while the VM is being shut down, which ends QEMU anyway. remedy.go gives a secondary up ("drops"
// it), or offers it a takeover.
//
// Terms and names from other files:
//   - m.partner is the host of the other copy.
//   - m.qemu.ending is not 0 while QEMU is being ended.
//   - handOver asks the other host to take over, and handleLostQEMU starts the VM again here.
//   - To claim is to try to write this host alone into the ownership record (claiming.go).
//     Released, in a claim or a promotion, says that this host was the primary, and releases the
//     output that it holds.
//   - m.syncing.step is how far the copy to a new secondary is (syncing.go). In syncArming its
//     first checkpoint is taken, and in syncRecording it is written into the ownership record.
//   - In Fenced, this host blocks the output of its own QEMU, and ends that QEMU.

// handleHungQEMU handles the driver's report that the local QEMU is of no use any more, although
// nobody paused it.
func (m *Machine) handleHungQEMU(ev QEMUHung) {
	switch {
	case ev.Disk:
		m.dropSickSecondary(HeldBack{By: OtherDisk, Reason: ev.Reason, IsSilent: true})
	case m.role == Primary && !ev.Slow:
		m.leaveFailedDisk(ev.Reason)
	case m.qemu.paused: // nothing is done while the VM is paused
	case ev.Slow:
		m.handleSlowQEMU(ev.Reason)
	default:
		m.endUselessQEMU(ev.Reason)
	}
}

// leaveFailedDisk ends the session of a primary whose image has failed a write, even if no takeover
// is allowed. QEMU pauses the VM in that write request, and would abort at a checkpoint.
func (m *Machine) leaveFailedDisk(reason string) {
	// The secondary may not take over in maintenance, during an operator's pause or during a
	// shutdown. It cannot if its host is lost, its disks are damaged, or it is being given up.
	mustStay := m.maint.on || m.qemu.keepPaused || m.clock.isSet(timerGrace) || !m.peers.isUp(m.partner) || m.explainDamage(m.partner) != "" ||
		m.remedy.isDropping()
	switch {
	case m.qemu.ending != 0:
	case m.state == Syncing:
		m.syncing.abort(reason)
	case m.state != Protected && m.state != Checkpointing:
	case mustStay:
		m.toClaiming(claim{how: Released}, reason)
	case m.remedy.offer.fault != failedWrite: // no takeover was offered for this fault yet
		m.breakSession(reason)
		m.remedy.offerTakeover(takeoverOffer{failedWrite, reason, reason})
	}
}

// handleSlowQEMU handles a local QEMU that does not answer. The other copy is then the better one.
// But the local copy is not known to be lost, so it is kept until the other host runs the VM
// unprotected.
func (m *Machine) handleSlowQEMU(reason string) {
	switch {
	case m.qemu.ending != 0, m.clock.isSet(timerGrace):
	case m.maint.on && m.role == Primary:
		// Maintenance spares only a primary, because a secondary that hangs would hold the VM back.
		m.qemu.warnSlow(reason + "; maintenance prevents the repair")
	case m.role == Secondary && (m.state == Protected || m.state == Checkpointing || m.state == Syncing):
		// The primary gives this secondary up, and the record then no longer names this host.
		m.peers.send(m.partner, COLOBroken{Session: m.session, Reason: clip(reason), Hung: true, Cause: CauseOther})
	case m.role != Primary:
	case m.state == Protected || m.state == Checkpointing:
		if m.canOfferTakeover() {
			m.remedy.offerTakeover(takeoverOffer{hungQEMU, reason, reason})
		} else if m.doDisksDiffer() {
			m.qemu.warnSlow(reason + "; " + m.explainHeldTakeover())
		}
	case m.syncing.mayAbort():
		m.syncing.abort(reason)
	case m.state == Unprotected:
		m.qemu.warnSlow(reason + "; it is the only copy of the VM, so colod does not end it. To start it from its disks, run colod shutdown VM --now and then colod start VM")
	}
}

// canOfferTakeover reports whether a protected primary has a secondary to leave the VM to.
func (m *Machine) canOfferTakeover() bool {
	areDisksFit := !m.doDisksDiffer() && !m.remedy.isStallShared
	return m.peers.isUp(m.partner) && !m.remedy.isDropping() && areDisksFit
}

// endUselessQEMU ends the QEMU of a secondary that is of no use any more, or of a primary that KVM
// cannot run any more. The other host continues with the VM, or the VM is started again.
func (m *Machine) endUselessQEMU(reason string) {
	switch {
	case m.qemu.ending != 0, m.clock.isSet(timerGrace):
		return
	case m.maint.on && m.role != Secondary:
		// A secondary is ended even in maintenance, because after a disk error it would abort at
		// the next checkpoint.
		m.out.warn(reason + "; maintenance prevents the repair")
		return
	}
	switch m.state {
	case Protected, Checkpointing:
		if m.role == Secondary {
			m.peers.send(m.partner, PeerQEMUDied{Session: m.session, Generation: m.owner.Record.Generation, Reason: clip(reason)})
			m.toFenced(reason)
			return
		}
		if !m.peers.isUp(m.partner) {
			return // no host could take over now
		}
		m.endQEMU()
		m.handOver(reason, reason)
	case Syncing:
		if m.role == Secondary {
			m.peers.send(m.partner, PeerQEMUDied{Session: m.session, Generation: m.owner.Record.Generation, Reason: clip(reason)})
			m.toFenced(reason)
			return
		}
		m.endQEMU()
		if m.syncing.step == syncRecording {
			// The record may already name the secondary, which has a complete copy.
			m.handOver(reason, reason)
			return
		}
		m.peers.send(m.partner, Abort{Session: m.session, Reason: clip(reason)})
		m.cutSession()
		m.handleLostQEMU(reason)
	case Unprotected:
		// A new QEMU is launched only once the hung QEMU is gone for certain.
		m.endQEMU()
		m.handleLostQEMU(reason)
	case Switching:
		m.out.warn(reason)
	}
}

// handleSilentSecondary handles a secondary that sends no output any more. Such a copy could not
// take over, so it is given up, and a new secondary is made.
func (m *Machine) handleSilentSecondary(reason string) {
	switch {
	case m.role != Primary || m.state != Protected && m.state != Checkpointing || m.unusable != "" || m.qemu.paused:
		// Only a protected primary acts. A broken session (unusable) is being handled already, and
		// a paused VM sends nothing anyway.
	case m.remedy.isDropping():
	case m.maint.on:
		m.out.warn("the secondary does not respond: " + reason + "; maintenance prevents the repair")
	default:
		m.choice.countSilentSecondary()
		m.choice.demote(m.partner)
		m.remedy.dropSecondary("the secondary on host " + m.partner + " does not respond: " + reason)
	}
}
