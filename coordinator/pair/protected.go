package pair

// toProtectedSpeaker: the record names the standby.
func (m *Machine) toProtectedSpeaker() {
	m.choice.failures, m.choice.permanentErr, m.restarts, m.choice.restore = 0, "", 0, false
	m.choice.forgive(m.with)
	m.choice.none, m.choice.restsUntil = false, min(m.choice.restsUntil, m.clock.now)
	m.become(Protected, Speaker, "protected by host "+m.with)
	m.peers.send(m.with, Armed{Session: m.session, Record: m.owner.Record})
	m.planner.continueProtected() // its question is for a secondary that knows that it is one
	m.ckpt.scheduleNext()
	m.clock.set(timerOwner, soloPoll)
	if m.quit {
		m.quitSpeaker()
	}
	m.pauseNow()
	m.checkpointNow()
}

// stepProtectedSpeaker serves Protected and Checkpointing.
func (m *Machine) stepProtectedSpeaker(ev Event) {
	switch ev := ev.(type) {
	case PeerUp:
		m.peers.send(m.with, Armed{Session: m.session, Record: m.owner.Record})
	case PeerDown:
		m.toClaiming(claim{how: Released}, "host "+m.with+" is lost: "+ev.Reason)
	case restarted:
		m.toClaiming(claim{how: Released}, "colod on host "+m.with+" was started again")
	case LinkLost:
		m.peerUnusable("the link between the data paths is lost: " + ev.Reason)
	case COLOExit:
		m.peerUnusable("QEMU ended COLO: " + ev.Reason)
	case Received:
		switch msg := ev.Msg.(type) {
		case Prepared:
			switch {
			case msg.Session != m.session:
			case m.remedy.offer.fault != noFault:
				m.remedy.leave()
			default:
				m.planner.agreed = true
				m.planner.continueIfChecked()
			}
		case Refused:
			if msg.Session == m.session && m.planner.step == planCheck {
				m.planner.abort("host " + m.with + " refused to take over: " + msg.Reason)
			}
			if msg.Session == m.session {
				m.remedy.handleRefusal(msg)
			}
		case PeerVMDied:
			if msg.Session == m.session {
				m.toClaiming(claim{how: Released, gaveUp: true}, "QEMU on host "+m.with+" ended: "+msg.Reason)
			}
		case Status:
			if ev.From == m.with && msg.Waived == m.session && m.remedy.isDropping() {
				m.toClaiming(claim{how: Released, gaveUp: true}, m.remedy.dropWhy)
			}
		case COLOBroken:
			switch {
			case msg.Session != m.session:
			case msg.findCause() == CauseSlowPart:
				m.noteSickPart(msg)
			case msg.Hung: // whatever the VM here does: it may be waiting for that one, or for its disk
				m.choice.demote(m.with)
				m.remedy.dropSecondary("host " + m.with + " cannot take over: " + msg.Reason)
			default:
				m.peerUnusable("host " + m.with + " no longer receives the VM's state: " + msg.Reason)
			}
		}
	case VMChecked:
		m.vmChecked(ev)
	case VMDied:
		m.handOver("QEMU on this host died: "+ev.Reason, "its QEMU died: "+ev.Reason)
	case VMShutdown:
		m.speakerShutdown(ev)
	case Chosen:
		m.planner.handleChoice(ev)
	case Swapped:
		switch {
		case m.planner.step == planLetGo:
			m.planner.handleSwap(ev)
		case m.remedy.isDropping():
			m.remedy.handleSwap(ev)
		default:
			m.protectedRecord()
		}
	case RecordRead:
		switch {
		case (m.remedy.isDropping() || m.planner.step == planLetGo) && m.owner.Record.Speaker == m.cfg.Self:
			// What it says may be of before or after the swap under way.
		case m.planner.step == planReach:
			m.planner.handleRead(ev)
		case ev.Err == "":
			m.protectedRecord()
			m.planner.read = true
			m.planner.continueIfChecked()
		case m.planner.step == planCheck && m.planner.why == "":
			m.planner.abort("the witness cannot be read, and without it no host can take over: " + ev.Err)
		}
	case Quit:
		m.quitSpeaker()
	case Diverged:
		m.request(ev.Reason)
	case Talks:
		m.ckpt.noteTraffic(ev)
	case Moment:
		switch {
		case !m.ckpt.cadence.late:
		case ev.IsDiskSlow: // the driver repeats that for as long as it holds
			m.clock.set(timerIdle, longestLate)
		default: // it was postponed until now
			m.request(reasonTimer)
		}
	case MemoryChanged:
		if m.state == Protected { // a checkpoint that is under way carries it
			m.request(reasonTimer)
		}
	case expired:
		switch {
		case ev.t == timerIdle:
			if !m.ckpt.postponeOnce() {
				m.request(reasonTimer)
			}
		case ev.t == timerGrace:
			m.graceOver()
		case ev.t == timerRemedy:
			m.remedy.handleTimer()
		case ev.t == timerSwitch:
			m.planner.handleTimeout()
		case m.state == Checkpointing && m.unusable == "":
			m.checkpointEvent(ev)
		}
	default:
		if m.state == Checkpointing && m.unusable == "" {
			m.checkpointEvent(ev)
		} else {
			m.trackPause(ev)
		}
	}
}

// quitSpeaker: colod is to end, so the guest goes on alone. Until the record
// says so it stays protected, for as long as this colod is left alive. If the
// host ends too, the secondary is to have the guest.
func (m *Machine) quitSpeaker() {
	if m.handover.on && !m.remedy.isDropping() {
		m.planner.abort(m.quitWhy)
		m.failover()
		return
	}
	m.remedy.dropSecondary(m.quitWhy + ": the VM continues unprotected")
}

// protectedRecord: the record has to be what a protected speaker knows.
func (m *Machine) protectedRecord() {
	if m.owner.Record.Speaker != m.cfg.Self || m.owner.Record.Standby != m.with || m.owner.Record.Ended {
		m.recordLost()
	}
}

// peerUnusable: the other side no longer follows although its node may be
// well. Before it is given up, our own VM has to give a sign of life: it may
// be the one that is gone, and then the other side is the guest.
func (m *Machine) peerUnusable(reason string) {
	switch {
	case m.remedy.isDropping():
		m.toClaiming(claim{how: Released}, reason)
	case m.unusable == "":
		m.choice.broken = brokenStream{m.session, reason}
		m.breakSession(reason)
		m.vm.check()
	}
}

// breakSession cuts the secondary off before it is decided which copy continues.
func (m *Machine) breakSession(reason string) {
	m.unusable, m.vm.checking = reason, 0
	m.out.emit(HoldAll{}) // the cut drops disk writes, and both guests may still agree that they are saved
	m.out.emit(CutSession{Session: m.session})
}

func (m *Machine) vmChecked(ev VMChecked) {
	if m.unusable == "" {
		return
	}
	switch {
	case ev.State == stateInternalError && m.peers.isUp(m.with):
		m.endVM()
		m.handOver("QEMU here is in the state "+ev.State, "its QEMU is in the state "+ev.State)
		return
	case ev.Err != "" && m.canOfferTakeover():
		m.remedy.offerTakeover(takeoverOffer{hungQEMU, "QEMU on this host does not answer: " + ev.Err, "its QEMU does not answer: " + ev.Err})
		return
	}
	m.choice.demote(m.with)
	s := m.peers.lastStatus(m.with)
	m.toClaiming(claim{how: Released, defers: s != nil && s.NetworkLost < m.net.now}, m.unusable)
}

// handOver tells the other node why to take over; the VM here is gone or
// being ended.
func (m *Machine) handOver(reason, tell string) {
	m.peers.send(m.with, PeerVMDied{Session: m.session, Generation: m.owner.Record.Generation, Reason: clip(tell)})
	m.orphaned(reason)
}

// speakerShutdown: QEMU says why its VM ends. Only what somebody wished for
// is the end of the guest; the process's death follows for the rest.
func (m *Machine) speakerShutdown(ev VMShutdown) {
	if !ev.Planned {
		return
	}
	if m.handover.down {
		m.handover.finishShutdown()
		return
	}
	m.peers.send(m.Partner(), PeerEnded{Generation: m.owner.Record.Generation, Reason: clip(ev.Reason)})
	m.toStopped("the VM was stopped: "+ev.Reason, stopRecord)
}

// toProtectedSecondary: the speaker says that the record names this node as
// standby, and the record was taken in.
func (m *Machine) toProtectedSecondary() {
	m.become(Protected, Secondary, "secondary of host "+m.with)
	m.cfg.Identity.Follow()
	m.saveDisksCurrent(m.owner.Record.Generation)
}
