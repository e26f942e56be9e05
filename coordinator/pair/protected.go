package pair

// This file handles Protected and Checkpointing on the primary: it asks for checkpoints, and
// decides what follows when the secondary or the local QEMU fails. secondary.go has the secondary's
// side.
//
// A session is one copy of the VM to a secondary and the protection that follows, and the partner
// is its other host. The planner (planned.go) changes roles on request. The remedy (remedy.go)
// gives up ("drops") a faulty secondary, or offers it a takeover. Machine.unusable is set while the
// session is broken, and it is not decided yet which copy continues. A claim with Released lets
// this host continue unprotected, and releases its held output, once it has won the ownership
// record.
//
// Terms and names from other files:
//   - m.owner has the newest known ownership record (package ownership). SwapOp is not 0 while a
//     write is in flight, and WitnessDown says that the witness does not answer.
//   - In a claim, gaveUp says that the other host is known to send no more output, so that it need
//     not be fenced.
//   - m.choice is the state of the search for a secondary's host (chooser.go). Its demote has other
//     hosts tried first.
//   - m.ckpt has the checkpoint under way, and the time of the next periodic one (timerIdle). That
//     one may be postponed (cadence.late) until the event Moment says that no client waits.
//   - m.handover.on says that this host is shutting down. m.handover.down says that the VM is being
//     shut down for that, and is to start again with the host (handover.go).
//   - The event restarted says that the other host's colod is a new process, which has lost the
//     session.

// toProtectedPrimary enters Protected as the primary, once the ownership record names the
// secondary.
func (m *Machine) toProtectedPrimary() {
	m.choice.failures, m.choice.permanentErr, m.restarts, m.choice.restore = 0, "", 0, false
	m.choice.forgive(m.partner)
	m.choice.none, m.choice.restsUntil = false, min(m.choice.restsUntil, m.clock.now)
	m.become(Protected, Primary, "protected by host "+m.partner)
	m.peers.send(m.partner, Armed{Session: m.session, Record: m.owner.Record})
	// This comes after Armed, because only a protected secondary accepts the planner's HandOver.
	m.planner.continueProtected()
	m.ckpt.scheduleNext()
	m.clock.set(timerOwner, unprotectedPoll)
	if m.quit {
		m.quitAsPrimary()
	}
	m.pauseNow()
	m.checkpointNow()
}

// stepProtectedPrimary handles the primary's events in Protected and Checkpointing.
func (m *Machine) stepProtectedPrimary(ev Event) {
	switch ev := ev.(type) {
	case PeerUp:
		m.peers.send(m.partner, Armed{Session: m.session, Record: m.owner.Record})
	case PeerDown:
		m.toClaiming(claim{how: Released}, "host "+m.partner+" is lost: "+ev.Reason)
	case restarted:
		m.toClaiming(claim{how: Released}, "colod on host "+m.partner+" was started again")
	case LinkLost:
		m.suspectSecondary("the link between the data paths is lost: " + ev.Reason)
	case COLOExit:
		m.suspectSecondary("QEMU ended COLO: " + ev.Reason)
	case Received:
		switch msg := ev.Msg.(type) {
		case Prepared:
			// The secondary's host confirms that it could take over, for the remedy's offer or for
			// the planner's check.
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
				m.planner.abort("host " + m.partner + " refused to take over: " + msg.Reason)
			}
			if msg.Session == m.session {
				m.remedy.handleRefusal(msg)
			}
		case PeerQEMUDied:
			if msg.Session == m.session {
				m.toClaiming(claim{how: Released, gaveUp: true}, "QEMU on host "+m.partner+" ended: "+msg.Reason)
			}
		case Status:
			// The secondary that is being dropped has promised not to take over (waived.go).
			if ev.From == m.partner && msg.Waived == m.session && m.remedy.isDropping() {
				m.toClaiming(claim{how: Released, gaveUp: true}, m.remedy.dropWhy)
			}
		case COLOBroken:
			switch {
			case msg.Session != m.session:
			case msg.Cause == CauseSlowPart:
				m.noteSickPart(msg)
			case msg.Hung:
				// The local QEMU is not checked, because it may be waiting for the hung QEMU or its
				// disk.
				m.choice.demote(m.partner)
				m.remedy.dropSecondary("host " + m.partner + " cannot take over: " + msg.Reason)
			default:
				m.suspectSecondary("host " + m.partner + " no longer receives the VM's state: " + msg.Reason)
			}
		}
	case QEMUChecked:
		m.handleQEMUCheck(ev)
	case QEMUDied:
		m.handOver("QEMU on this host died: "+ev.Reason, "its QEMU died: "+ev.Reason)
	case VMShutdown:
		m.handlePrimaryShutdown(ev)
	case Chosen:
		m.planner.handleChoice(ev)
	case Swapped:
		switch {
		case m.planner.step == planLetGo:
			m.planner.handleSwap(ev)
		case m.remedy.isDropping():
			m.remedy.handleSwap(ev)
		default:
			m.checkRecordProtected()
		}
	case RecordRead:
		switch {
		case (m.remedy.isDropping() || m.planner.step == planLetGo) && m.owner.Record.Primary == m.cfg.Self:
			// The read may show the record from before or after the swap that is under way.
		case m.planner.step == planReach:
			m.planner.handleRead(ev)
		case ev.Err == "":
			m.checkRecordProtected()
			m.planner.read = true
			m.planner.continueIfChecked()
		case m.planner.step == planCheck && m.planner.why == "":
			// An operator's request fails at once. A plan that colod began itself does not: see
			// moveIfUnreachable.
			m.planner.abort("the witness cannot be read, and without it no host can take over: " + ev.Err)
		}
	case Quit:
		m.quitAsPrimary()
	case Diverged:
		m.requestCheckpoint(ev.Reason)
	case Talks:
		m.ckpt.noteTraffic(ev)
	case Moment:
		switch {
		case !m.ckpt.cadence.late:
			// No checkpoint waits for a good moment.
		case ev.IsDiskSlow: // the driver repeats the event while the disk is slow
			m.clock.set(timerIdle, longestLate)
		default: // the checkpoint was postponed until now
			m.requestCheckpoint(reasonTimer)
		}
	case MemoryChanged:
		if m.state == Protected { // a checkpoint under way copies the change anyway
			m.requestCheckpoint(reasonTimer)
		}
	case expired:
		switch {
		case ev.t == timerIdle:
			if !m.ckpt.postponeOnce() {
				m.requestCheckpoint(reasonTimer)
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

// quitAsPrimary prepares the end of colod by giving the secondary up, so that the VM continues
// unprotected. Until the ownership record says so, the VM stays protected for as long as this colod
// runs. If the host shuts down too, the secondary takes over instead.
func (m *Machine) quitAsPrimary() {
	if m.handover.on && !m.remedy.isDropping() {
		m.planner.abort(m.quitWhy)
		m.failover()
		return
	}
	m.remedy.dropSecondary(m.quitWhy + ": the VM continues unprotected")
}

// checkRecordProtected calls handleChangedRecord unless the ownership record still names this host
// as the primary and the session's other host as the secondary, and the VM has not ended.
func (m *Machine) checkRecordProtected() {
	if m.owner.Record.Primary != m.cfg.Self || m.owner.Record.Secondary != m.partner || m.owner.Record.Ended {
		m.handleChangedRecord()
	}
}

// suspectSecondary handles a secondary that no longer follows, although its host may be healthy.
// The local QEMU has to answer a check before the secondary is given up. The local QEMU may be the
// one that has failed, and then the secondary is the VM's only copy.
func (m *Machine) suspectSecondary(reason string) {
	switch {
	case m.remedy.isDropping():
		m.toClaiming(claim{how: Released}, reason)
	case m.unusable == "":
		m.choice.broken = brokenStream{m.session, reason}
		m.breakSession(reason)
		m.qemu.check()
	}
}

// breakSession cuts the secondary off before it is decided which copy continues.
func (m *Machine) breakSession(reason string) {
	m.unusable, m.qemu.checking = reason, 0
	m.out.emit(HoldAll{}) // the cut drops disk writes that both copies may still confirm to clients
	m.out.emit(CutSession{Session: m.session})
}

// handleQEMUCheck decides which copy continues after suspectSecondary, by the result of the check
// of the local QEMU.
func (m *Machine) handleQEMUCheck(ev QEMUChecked) {
	if m.unusable == "" {
		return
	}
	switch {
	case ev.State == stateInternalError && m.peers.isUp(m.partner):
		m.endQEMU()
		m.handOver("QEMU here is in the state "+ev.State, "its QEMU is in the state "+ev.State)
		return
	case ev.Err != "" && m.canOfferTakeover():
		m.remedy.offerTakeover(takeoverOffer{hungQEMU, "QEMU on this host does not answer: " + ev.Err, "its QEMU does not answer: " + ev.Err})
		return
	}
	m.choice.demote(m.partner) // other hosts are tried first for the next secondary
	s := m.peers.lastStatus(m.partner)
	// If clients reach the other host better, that host gets a head start for the record.
	m.toClaiming(claim{how: Released, defers: s != nil && s.NetworkLost < m.net.now}, m.unusable)
}

// handOver asks the other host to take over, because the QEMU here is gone or being ended. reason
// is for this host's status, and tell is sent to the other host.
func (m *Machine) handOver(reason, tell string) {
	m.peers.send(m.partner, PeerQEMUDied{Session: m.session, Generation: m.owner.Record.Generation, Reason: clip(tell)})
	m.awaitTakeover(reason)
}

// handlePrimaryShutdown handles the event SHUTDOWN of the primary's QEMU. Only a shutdown that the
// operating system or an operator wanted stops the VM. Any other is handled as a failure when
// QEMUDied follows.
func (m *Machine) handlePrimaryShutdown(ev VMShutdown) {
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

// toProtectedSecondary enters Protected as the secondary, once this host has learned an ownership
// record that names it as the secondary.
func (m *Machine) toProtectedSecondary() {
	m.become(Protected, Secondary, "secondary of host "+m.partner)
	m.cfg.Identity.Follow() // the disks here take the history of the primary's
	// With this note, the VM may boot here if both hosts lose power (coldstart.go).
	m.saveDisksCurrent(m.owner.Record.Generation)
}
