package pair

import "colod/coordinator/pair/internal/coldstart"

// This file is about a host that has no copy of the VM, and is ready to run a secondary. Once the
// host has accepted a request for a secondary, syncing.go and then secondary.go take its events.
//
// Terms and names from other files:
//   - m.owner has the newest known ownership record (package ownership). SwapOp is not 0 while a
//     write is in flight, and WitnessDown says that the witness does not answer.
//   - Prepare is the request for a secondary. Its Fingerprint identifies the VM's hardware, and its
//     Generation is the version of the record that the sender knows.
//   - m.cfg.First says that this host is the first in the VM's list, and writes the first record.
//   - m.handover.on says that this host is shutting down (handover.go).
//   - A drained host (m.drain.on) refuses secondaries and planned moves, because an operator is
//     emptying it (drain.go).
//   - m.disks decides whether the VM may boot from the disks here (package coldstart).
//   - To claim is to try to write this host alone into the ownership record (claiming.go). missing
//     says that the other host does not answer, and may have the VM.
//   - In Fenced, this host blocks the output of its own QEMU, and ends that QEMU.

// readyState handles Ready, in which this host has no copy of the VM and is ready to run a
// secondary. It also handles a primary's requests for a secondary in any state.
type readyState struct {
	m      *Machine
	offer  offer
	runsOn string // the primary that the state's reason names
}

// toReady enters Ready: no QEMU runs here, output is blocked, and the host waits for the
// primary to ask for a secondary.
func (m *Machine) toReady(reason string) {
	// If a secondary ends here, this host promises not to take over for its session (waived.go).
	m.waive()
	m.cutSession()
	m.become(Ready, NoRole, reason)
	m.ready.runsOn = m.owner.Record.Primary
	if !m.path.muted {
		m.mute()
	}
	m.clock.set(timerPoll, m.cfg.RecordPoll)
}

// handleEvent keeps the output blocked and polls the record.
func (st *readyState) handleEvent(ev Event) {
	m := st.m
	switch ev := ev.(type) {
	case Muted:
		if ev.Err != "" {
			m.out.warn("the VM's output cannot be blocked: " + ev.Err)
			m.clock.set(timerRetry, m.cfg.RetryMin)
			return
		}
		m.sendStatus() // ready now
		st.answerOffer()
	case expired:
		switch ev.t {
		case timerPoll:
			m.readRecord()
			m.clock.set(timerPoll, m.cfg.RecordPoll)
		case timerRetry:
			m.mute()
		}
	case RecordRead:
		if ev.Err != "" && st.offer.from != "" {
			m.peers.refuse(st.offer.from, st.offer.msg.Session, "host "+m.cfg.Self+" cannot read the ownership record: "+ev.Err)
			st.offer = offer{}
		}
		st.followRecord()
		st.answerOffer()
		if m.state == Ready && ev.Err == "" {
			st.watchPrimary()
		}
	}
}

// followRecord leaves Ready if the record requires it.
func (st *readyState) followRecord() {
	m := st.m
	switch {
	case !m.owner.Known || m.quit:
	case !m.owner.Record.Exists() && m.cfg.First, m.owner.Record.Exists() && !m.owner.Record.Ended && m.owner.Record.Primary == m.cfg.Self:
		// This host is to write the first record, or the record names it as the primary of a VM
		// that has not ended. Idle decides how the VM starts.
		m.become(Idle, NoRole, "the ownership record names this host as the primary")
		m.idle.wait = waitFacts
		m.idle.chooseState()
	case m.owner.Record.Ended:
		m.toStopped(m.owner.Record.Reason, stopKeep)
	case m.owner.Record.Primary != st.runsOn: // the state's reason names an earlier primary
		st.runsOn = m.owner.Record.Primary
		m.replaceReason("the VM runs on host " + st.runsOn)
	}
}

// offer is a primary's request for a secondary. It waits until this host can answer it.
type offer struct {
	from string // the primary's host; "" if no request waits
	msg  Prepare
}

// receiveOffer handles a request for a secondary. The request waits while this host gets ready, or
// knows an older record than the sender. The sender repeats it on each new connection.
func (st *readyState) receiveOffer(from string, p Prepare) {
	m := st.m
	switch {
	case m.state == Idle || m.state == Ready:
		if st.offer.from != "" && (st.offer.from != from || st.offer.msg.Session != p.Session) {
			m.peers.refuse(st.offer.from, st.offer.msg.Session, "another request for a secondary came")
		}
		st.offer = offer{from, p}
		st.answerOffer()
	case m.session == p.Session && from == m.partner:
		// The request is a repetition, so the answer may have been lost.
		if m.state == Syncing && m.syncing.step == syncWaiting {
			m.peers.send(from, Prepared{Session: m.session})
		}
	case m.role == Secondary && from == m.partner && m.state == Syncing:
		m.peers.refuse(from, p.Session, "an earlier secondary is being ended; try again")
		m.syncing.handlePrimaryLoss("host " + m.partner + " starts again")
	case m.role == Secondary && from == m.partner && (m.state == Protected || m.state == Checkpointing):
		m.peers.refuse(from, p.Session, "an earlier secondary is being ended; try again")
		m.toFenced("host " + m.partner + " starts again")
	default:
		m.peers.refuse(from, p.Session, "host "+m.cfg.Self+" is "+m.state.Word()+": "+m.reason)
	}
}

// dropWithdrawnOffer forgets the waiting request if ev shows that its sender gave the session up or
// is lost. A sender that still wants a secondary asks again.
func (st *readyState) dropWithdrawnOffer(ev Event) {
	withdrawn := false
	switch ev := ev.(type) {
	case PeerDown:
		withdrawn = ev.Peer == st.offer.from
	case Received:
		switch msg := ev.Msg.(type) {
		case Abort:
			withdrawn = ev.From == st.offer.from && msg.Session == st.offer.msg.Session
		case Status:
			withdrawn = ev.From == st.offer.from && msg.Session != st.offer.msg.Session
		}
	}
	if withdrawn {
		st.offer = offer{}
	}
}

// answerOffer accepts or refuses the waiting request, if that can be decided now.
func (st *readyState) answerOffer() {
	m := st.m
	from, p := st.offer.from, st.offer.msg
	if from == "" {
		return
	}
	refuse := func(why string) {
		st.offer = offer{}
		m.peers.refuse(from, p.Session, why)
	}
	switch {
	case m.quit:
		refuse("host " + m.cfg.Self + " is being stopped")
	case m.handover.on:
		refuse("host " + m.cfg.Self + " is being shut down")
	case m.drain.on:
		st.offer = offer{}
		m.peers.refuseAsDrained(from, p.Session)
	case m.state != Idle && m.state != Ready:
		refuse("host " + m.cfg.Self + " is " + m.state.Word() + ": " + m.reason)
	case m.peers.isStranger(from):
		refuse(m.peers.explainStranger(from))
	case p.Fingerprint != m.cfg.Fingerprint:
		refuse("the VM is configured differently on host " + m.cfg.Self + ": compare vm, disks, cdroms, and mac, mtu and pci of each network card in both hosts' files")
	case m.state == Idle || !m.path.muted:
		// Wait until the record is read, an earlier QEMU has ended, and output is blocked.
	case p.Generation > m.owner.Record.Generation:
		m.readRecord()
	case p.Generation < m.owner.Record.Generation:
		refuse("the request is older than the ownership record")
	case from != m.owner.Record.Primary:
		refuse("the ownership record does not name host " + from + " as the primary: " + m.owner.Record.String())
		m.rereadRecord()
	case m.cfg.Identity.CheckSource(from) != "": // the disks here must not be overwritten
		refuse(m.cfg.Identity.CheckSource(from))
	default:
		st.offer = offer{}
		m.session, m.partner = p.Session, from
		m.syncing.beginStage(syncLaunching)
		m.become(Syncing, Secondary, "host "+from+" asks for a secondary")
		m.launchQEMU(true)
		m.syncing.extendDeadline()
	}
}

// watchPrimary is called after each successful read of the record in Ready. It handles a
// primary's host that does not start the VM, as when only this host returns after a power cut. If
// the disks here are current, this host claims the VM and boots it. It does so at once if the
// primary's host reports that it has no usable disks, and after TakeoverWait if that host does not
// answer. If the disks here may be outdated, the status only asks for an operator.
func (st *readyState) watchPrimary() {
	m := st.m
	// explainHeldStart says why this host must not start the VM now, such as maintenance. Such a
	// reason ends the watch, with two exceptions, for which the code below only sets the status.
	// One is m.hold: the VM's settings may be wrong, or the VM waits for another VM to start first.
	// The other is that the images here may be outdated (Judge().Lost).
	if m.quit || !m.owner.Record.Exists() || m.qemu.id != 0 || m.explainHeldStart() != "" && m.explainHeldStart() != m.hold.explain() && m.disks.Judge().Lost == "" {
		return
	}
	primary, s := m.owner.Record.Primary, m.peers.lastStatus(m.owner.Record.Primary)
	primaryLacksDisks := s != nil && s.Images != "" && !s.HasQEMU
	verdict := m.disks.WatchPrimary(m.clock.now, m.peers.isUp(primary), primaryLacksDisks)
	if why := m.hold.explain(); why != "" && (verdict == coldstart.StartNow || verdict == coldstart.StartOverdue) {
		m.setReason("host " + primary + " does not start the VM, and neither does this host; " + why)
		return
	}
	switch verdict {
	case coldstart.PrimaryReturned:
		m.setReason("the VM runs on host " + primary)
	case coldstart.StartScheduled:
		m.setReason("host " + primary + " ran the VM last and does not answer; the disks here are current, so the VM starts here in " +
			m.cfg.TakeoverWait.String() + ", or at once with colod start " + m.cfg.VM)
	case coldstart.StartNow:
		m.toClaiming(claim{how: Alone}, "host "+primary+" no longer has the VM's disks, so the VM is started from those of host "+m.cfg.Self)
	case coldstart.StartOverdue:
		m.toClaiming(claim{how: Alone, missing: true}, "host "+primary+" did not come back in "+m.cfg.TakeoverWait.String()+": the VM is started here")
	case coldstart.NeedsOperator:
		if primaryLacksDisks {
			m.setReason("host " + primary + " ran the VM last and no longer has its disks. " + m.forceStartHint())
		} else {
			m.setReason("host " + primary + " ran the VM last and does not answer. " + m.forceStartHint())
		}
	}
}
