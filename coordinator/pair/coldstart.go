package pair

// MissesSpeaker reports whether the present reason is that the speaker does not answer, and how the
// guest can be started here.
func (m *Machine) MissesSpeaker() bool { return m.state == Standby && m.disks.OffersStart(m.clock.now) }

// Loses says what is lost if the guest is started from the disks here; "" while a VM or another
// node has it.
func (m *Machine) Loses() string {
	if m.vm.id != 0 || m.role != NoRole || m.peers.explainRunningGuest() != "" {
		return ""
	}
	return m.disks.DescribeLoss()
}

// saveDisksCurrent saves the note that the local disks are current for a generation of the record;
// 0 withdraws it.
func (m *Machine) saveDisksCurrent(gen uint64) {
	m.cfg.Identity.NoteHeir(gen)
	m.disks.BeginSave(m.out.newOp(), gen)
	m.out.emit(Inherit{Op: m.disks.SaveOp, Generation: gen})
}

// withdrawDisksCurrent withdraws the note, because the local disks may miss the primary's writes
// from now on.
func (m *Machine) withdrawDisksCurrent() {
	if m.disks.Generation != 0 {
		m.saveDisksCurrent(0)
	}
}

// handleNoteSaved handles the outcome of saveDisksCurrent.
func (m *Machine) handleNoteSaved(ev Noted) {
	switch {
	case ev.Err == "":
		m.secondary.waived.isNoteKept = false
		if m.secondary.dismissal != "" && m.disks.Generation == 0 {
			m.secondary.waived.session = m.session // with the note gone, it needs that disk no more
			m.toFenced(m.secondary.dismissal)
		} else if m.secondary.waived.session != "" {
			m.sendStatus() // it may be told now
		}
	case m.disks.Generation == 0:
		if !m.secondary.waived.isNoteKept {
			m.out.warn("cannot record that this host's copy of the VM is no longer current: " + ev.Err)
		}
		m.secondary.waived.isNoteKept = true
	default:
		m.disks.Generation = 0
		m.out.warn("if both hosts lose power, this host will not start the VM automatically: " + ev.Err)
	}
}

// checkLocalImages returns why an operator's start may not use the local images, or "".
func (m *Machine) checkLocalImages(a Ask) string {
	switch {
	case m.disks.AcceptImages(a.Force):
		return ""
	case m.disks.Judge().Useless:
		return m.disks.Judge().Lost
	}
	return m.forceStartHint()
}

// forceStartHint tells an operator how to start the guest from images that may be outdated, and at
// what loss.
func (m *Machine) forceStartHint() string { return m.disks.FormatForceHint(m.Loses()) }

// startFromLocalDisks handles an operator's start on a node without a VM, while the record names
// another node too. It returns why it cannot, or "".
func (m *Machine) startFromLocalDisks(a Ask) string {
	sure := m.disks.Judge().Lost == "" && (m.owner.Record.Speaker == m.cfg.Self || m.disks.AreCurrent() && !m.peers.isUp(m.owner.Record.Speaker))
	handed := m.owner.Record.Speaker == m.cfg.Self && m.owner.HandedOverBy() != ""
	switch {
	case m.peers.explainRunningGuest() != "" && !handed:
		return m.peers.explainRunningGuest()
	case m.peers.explainRunningGuest() != "" && !a.Force:
		why, _ := m.idle.explainWait()
		return why
	case m.disks.Judge().Useless:
		return m.disks.Judge().Lost
	case sure, a.Force, a.Op == OpForce:
	case m.state == Standby && m.peers.isUp(m.owner.Record.Speaker) && m.peers.lastStatus(m.owner.Record.Speaker) != nil && m.peers.lastStatus(m.owner.Record.Speaker).Images == "":
		return m.busy() // it starts the guest, or says why not
	default:
		return m.forceStartHint()
	}
	m.requests.add(a)
	m.startRequested, m.disks.Forced = true, !sure
	c := claim{how: Alone, missing: true}
	if !sure || m.owner.IsStale() {
		c.against = m.owner.Record.Generation
	}
	reason := "started by an operator from the disks of host " + m.cfg.Self
	m.toClaiming(c, reason)
	if a.Op == OpForce && m.owner.ArbiterDown && m.state == Claiming {
		m.force(promoteLaunch, Alone, reason)
	}
	return ""
}
