package pair

import "colod/coordinator/pair/internal/ownership"

// This file handles a protected VM on its secondary's host. The partner is the primary's host. To
// claim is to try to win the ownership record for a takeover (claiming.go). While the secondary
// follows the primary, its host keeps a stored note that its disks are current (the heir's note),
// with which it may boot the VM after a power cut. A waiver is this host's promise not to take over
// (waived.go).
//
// Terms and names from other files:
//   - m.owner has the newest known ownership record (package ownership). SwapOp is not 0 while a
//     write is in flight, and WitnessDown says that the witness does not answer.
//   - m.disks.Generation is the record's generation for which the heir's note holds, or 0.
//     saveDisksCurrent writes the note, and deletes it with 0.
//   - In a claim, gaveUp says that the primary is known to send no more output. planned says that
//     the primary keeps its QEMU until this host serves clients.
//   - m.handover.on says that this host is shutting down (handover.go).
//   - A drained host (m.drain.on) refuses secondaries and planned moves, because an operator is
//     emptying it (drain.go).
//   - In Fenced, this host blocks the output of its own QEMU, and ends that QEMU.
//   - The event restarted says that the other host's colod is a new process, which has lost the
//     session.

// secondaryState handles Protected and Checkpointing on the secondary.
type secondaryState struct {
	m            *Machine
	mustConfirm  bool   // the primary waits to learn whether this host reaches the witness
	isChosen     bool   // an operator has chosen the disks here, and the record is being read
	heldTakeover string // the reason of a takeover that is held back; see takeOver
	suspicion    string // why the VM's state no longer seems to arrive
	dismissal    string // why the primary has asked this copy to end
	waived       waiver // outlasts the session
}

// handleEvent follows the primary's checkpoints, and takes over when the primary is lost.
func (st *secondaryState) handleEvent(ev Event) {
	m := st.m
	switch ev := ev.(type) {
	case VMStopped:
		m.out.emit(SecondaryStopped{At: ev.At})
		if m.state == Protected {
			st.followCheckpoint(Checkpointing, "QEMU on this host loads the primary's state")
		}
	case VMResumed:
		m.out.emit(SecondaryResumed{At: ev.At})
		if m.state == Checkpointing {
			st.followCheckpoint(Protected, "secondary of host "+m.partner)
		}
		// The checkpoint has overwritten this copy, so a crash of its operating system is undone.
		// The copy now counts as crashed only if the primary has reported a crash.
		m.resetCrash(m.peers.reportedCrash(m.partner))
	case PeerDown:
		st.takeOver(claim{how: TakeOver}, "host "+m.partner+" is lost: "+ev.Reason)
	case restarted:
		st.takeOver(claim{how: TakeOver}, "colod on host "+m.partner+" was started again")
	case COLOExit:
		st.suspectBreak("QEMU ended COLO: " + ev.Reason)
	case LinkLost:
		st.suspectBreak("the link between the data paths is lost: " + ev.Reason)
	case Received:
		switch msg := ev.Msg.(type) {
		case PeerQEMUDied:
			if msg.Session == m.session {
				st.takeOver(claim{how: TakeOver, gaveUp: true}, m.partner+": "+msg.Reason)
			}
		case HandOver:
			// Check only asks whether this host could take over. The question has a reason only
			// after a fault, and a host that is drained or shutting down does not refuse it then.
			isPlanned := msg.Check && msg.Reason == ""
			switch {
			case msg.Session != m.session:
				m.peers.refuse(m.partner, msg.Session, "another session is under way")
			case isPlanned && m.handover.on:
				m.peers.refuse(m.partner, msg.Session, "host "+m.cfg.Self+" is being shut down")
			case isPlanned && m.drain.on:
				m.peers.refuseAsDrained(m.partner, msg.Session)
			case msg.Check && !isPlanned && m.doDisksDiffer():
				m.peers.refuse(m.partner, msg.Session, "its disks differ from those of host "+m.partner)
			case msg.Check:
				st.mustConfirm = true
				m.rereadRecord()
			default:
				// The primary may continue, and its later writes would be missing here.
				m.withdrawDisksCurrent()
				m.toClaiming(claim{how: TakeOver, gaveUp: true, planned: true}, ownership.FormatHandover(m.partner, msg.Reason))
			}
		case Status:
			m.qemu.keepPaused = msg.Paused // an operator's pause outlasts a takeover
		case PeerEnded:
			if msg.Generation == m.owner.Record.Generation {
				m.toStopped("ended on host "+m.partner+": "+msg.Reason, stopEnd)
			}
		case Abort:
			if msg.Session == m.session {
				st.dismiss("host " + m.partner + " gave up: " + msg.Reason)
			}
		}
	case RecordRead:
		switch {
		case ev.Err != "":
			if st.isChosen {
				st.isChosen = false
				m.requests.answer(OpForce, "host "+m.cfg.Self+" cannot read the ownership record: "+ev.Err)
			}
			if st.mustConfirm {
				st.mustConfirm = false
				m.peers.refuse(m.partner, m.session, "host "+m.cfg.Self+" cannot read the ownership record: "+ev.Err)
			}
		case m.owner.Record.Ended:
			m.toStopped(m.owner.Record.Reason, stopEnd)
		case m.owner.Record.Primary != m.partner || m.owner.Record.Secondary != m.cfg.Self:
			m.toFenced("the ownership record no longer names this host: " + m.owner.Record.String())
		case st.isChosen:
			st.isChosen = false
			m.chooseSecondaryDisks()
		case st.mustConfirm:
			st.mustConfirm = false
			m.peers.send(m.partner, Prepared{Session: m.session})
		case m.disks.Generation != 0 && m.disks.Generation != m.owner.Record.Generation:
			// The record was written again.
			m.saveDisksCurrent(m.owner.Record.Generation)
		}
	case QEMUDied:
		m.peers.send(m.partner, PeerQEMUDied{Session: m.session, Generation: m.owner.Record.Generation, Reason: clip(ev.Reason)})
		m.toReady("QEMU on this host died: " + ev.Reason)
	case VMShutdown:
		m.out.warn("the secondary shut down: " + ev.Reason)
	case Quit:
		m.peers.send(m.partner, PeerQEMUDied{Session: m.session, Generation: m.owner.Record.Generation, Reason: m.quitWhy})
		m.toFenced(m.quitWhy)
	case expired:
		if ev.t == timerSuspect && st.suspicion != "" {
			m.peers.send(m.partner, COLOBroken{Session: m.session, Reason: clip(st.suspicion), Cause: CauseOther})
			m.clock.set(timerSuspect, m.cfg.SuspectWait)
		}
		// While the takeover is held back, poll the record, which may cease to name this host.
		if ev.t == timerPoll && st.heldTakeover != "" {
			m.readRecord()
			m.clock.set(timerPoll, m.cfg.RecordPoll)
		}
	}
}

// dismiss handles the primary's request that this copy end. A primary that cannot reach the witness
// asks for that, because it may continue alone once it has this host's waiver (waived.go).
//
// The heir's note would let this host boot the VM, so there is no waiver while that note exists.
// dismiss therefore only begins to delete the note, unless a write of it is under way (SaveOp).
// handleNoteSaved ends the copy when the note is gone. If the deletion fails, the secondary keeps
// following, because without a waiver or the witness the primary still needs it.
func (st *secondaryState) dismiss(why string) {
	if st.dismissal = why; st.m.disks.SaveOp == 0 {
		st.m.saveDisksCurrent(0)
	}
}

// followCheckpoint moves between Protected and Checkpointing. If a takeover is held back, the
// state's reason keeps saying so.
func (st *secondaryState) followCheckpoint(s State, reason string) {
	if st.heldTakeover != "" {
		reason = st.m.reason
	}
	st.m.become(s, Secondary, reason)
}

// suspectBreak notes that the VM's state no longer arrives. A primary whose QEMU has ended reports
// that at once, so the secondary waits briefly before it sends COLOBroken.
func (st *secondaryState) suspectBreak(reason string) {
	m := st.m
	if st.suspicion == "" {
		m.withdrawDisksCurrent()
		st.suspicion = reason
		m.clock.set(timerSuspect, m.cfg.SuspectWait)
	}
}

// takeOver claims the VM from a lost primary, unless maintenance holds that back. During
// maintenance (m.maint.on), an operator has switched automatic takeovers off, and can still ask for
// this one (askFailover). Disks that differ hold the takeover back too (damage.go).
func (st *secondaryState) takeOver(c claim, reason string) {
	m := st.m
	if !m.maint.on && !m.doDisksDiffer() {
		m.toClaiming(c, reason)
		return
	}
	st.dismissal = "" // this may be the last copy now
	if st.heldTakeover != "" {
		return
	}
	st.heldTakeover = reason
	m.reason = "secondary of host " + m.partner + "; maintenance holds a takeover back: " + reason
	if m.doDisksDiffer() {
		m.reason = m.explainDiskChoice() + "; " + reason
	}
	m.out.warn(m.reason)
	m.clock.set(timerPoll, m.cfg.RecordPoll)
	m.sendStatus()
}
