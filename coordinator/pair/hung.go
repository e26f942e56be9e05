package pair

// vmHung: the VM here is of no use any more although nobody stopped it.
func (m *Machine) vmHung(ev VMHung) {
	switch {
	case ev.Disk:
		m.dropSickSecondary("the disk of host "+m.with, ev.Reason)
	case ev.Slow && isSickness(ev.Reason):
		m.leaveSickHost(ev.Reason)
	case m.role == Speaker && !ev.Slow:
		m.leaveFailedDisk(ev.Reason)
	case m.vm.paused:
	case ev.Slow:
		m.vmSlow(ev.Reason)
	default:
		m.vmLost(ev.Reason)
	}
}

// leaveFailedDisk ends the session of a primary whose image has failed a write, also where no takeover
// is allowed. QEMU pauses the guest in that request, and would abort at a checkpoint.
func (m *Machine) leaveFailedDisk(reason string) {
	mustStay := m.maint.on || m.vm.keepPaused || m.clock.isSet(timerGrace) || !m.peers.isUp(m.with) || m.damaged(m.with) != ""
	switch {
	case m.vm.ending != 0:
	case m.state == Syncing:
		m.syncing.abort(reason)
	case m.state != Protected && m.state != Checkpointing:
	case mustStay:
		m.toClaiming(claim{how: Released}, reason)
	default:
		m.leaveTo(reason, reason)
	}
}

// vmSlow: the VM here does not answer. The other
// copy is the better one then, but this one is not known to be lost: it is kept
// until the other node runs the guest alone.
func (m *Machine) vmSlow(reason string) {
	switch {
	case m.vm.ending != 0, m.clock.isSet(timerGrace):
	case m.maint.on && m.role == Speaker: // a secondary that hangs would hold the VM back
		m.vm.warnSlow(reason + "; maintenance prevents the repair")
	case m.role == Secondary && (m.state == Protected || m.state == Checkpointing || m.state == Syncing):
		// The primary gives it up, and the record then no longer names it.
		m.peers.send(m.with, COLOBroken{Session: m.session, Reason: clip(reason), Hung: true})
	case m.role != Speaker:
	case m.state == Protected || m.state == Checkpointing:
		if m.peers.isUp(m.with) {
			m.leaveTo(reason, reason)
		}
	case m.syncing.mayAbort():
		m.syncing.abort(reason)
	case m.state == Solo:
		m.vm.warnSlow(reason + "; it is the only copy of the VM, so colod does not end it. To start it from its disks, run colod shutdown VM and then colod start VM")
	}
}

// leaveTo has the secondary take over from a VM that is of less use, as in a
// switchover: the VM here is kept until the other one is heard, and the guest
// continues here if the other node has no copy after all.
func (m *Machine) leaveTo(reason, tell string) {
	m.out.emit(HoldAll{}) // its guest may run all the same, beside the other one
	m.out.emit(CutSession{Session: m.session})
	m.become(Switching, Speaker, reason+"; host "+m.with+" is to take over")
	m.switching.fault = clip(tell)
	m.switching.requestTakeover()
	m.clock.set(timerPoll, m.cfg.RecordPoll)
}

// vmLost ends a secondary that is of no use any more, or a primary that KVM cannot run any more: the other node takes over, or
// the guest is launched again.
func (m *Machine) vmLost(reason string) {
	switch {
	case m.vm.ending != 0, m.clock.isSet(timerGrace):
		return
	case m.maint.on && m.role != Secondary: // a secondary at a disk error would abort at the next checkpoint
		m.out.warn(reason + "; maintenance prevents the repair")
		return
	}
	switch m.state {
	case Protected, Checkpointing:
		if m.role == Secondary {
			m.peers.send(m.with, PeerVMDied{Session: m.session, Generation: m.owner.Record.Generation, Reason: clip(reason)})
			m.toFenced(reason)
			return
		}
		if !m.peers.isUp(m.with) {
			return
		}
		m.endVM()
		m.handOver(reason, reason)
	case Syncing:
		if m.role == Secondary {
			m.peers.send(m.with, PeerVMDied{Session: m.session, Generation: m.owner.Record.Generation, Reason: clip(reason)})
			m.toFenced(reason)
			return
		}
		m.endVM()
		if m.syncing.step == syncRecording {
			m.handOver(reason, reason)
			return
		}
		m.peers.send(m.with, Abort{Session: m.session, Reason: clip(reason)})
		m.cut()
		m.guestLost(reason)
	case Solo:
		// Launched again only once the hung one is gone for certain.
		m.endVM()
		m.guestLost(reason)
	case Switching:
		m.out.warn(reason)
	}
}

// secondaryDeaf: the secondary's guest says nothing any more. It would not
// be a guest that can take over, so it is made anew.
func (m *Machine) secondaryDeaf(reason string) {
	switch {
	case m.role != Speaker || m.state != Protected && m.state != Checkpointing || m.unusable != "" || m.vm.paused:
	case m.maint.on:
		m.out.warn("the secondary does not respond: " + reason + "; maintenance prevents the repair")
	default:
		m.choice.countSilentSecondary()
		m.choice.demote(m.with)
		m.toClaiming(claim{how: Released}, "the secondary on host "+m.with+" does not respond: "+reason)
	}
}
