package pair

// This file connects the pair machine to package coldstart, which decides whether this host may
// boot the VM from its own disks when no running copy is left. It saves and withdraws the note that
// those disks are current, and handles an operator's start from them.
//
// The note that the disks are current is also called the heir's note. A secondary stores it for one
// generation of the ownership record (Disks.Generation; 0 = no note). Disks.Judge returns the state
// of the local images: Lost is why they may be outdated, and Useless says that nothing can boot
// from them. A waiver is a secondary's promise not to take over (waived.go).

// MissesPrimary reports whether the present reason is that the primary does not answer, and how the
// VM can be started here.
func (m *Machine) MissesPrimary() bool { return m.state == Ready && m.disks.OffersStart(m.clock.now) }

// Loses says what is lost if the VM is started from the disks here. It returns "" while the VM has
// a QEMU or a role on this host, or runs on another host.
func (m *Machine) Loses() string {
	if m.qemu.id != 0 || m.role != NoRole || m.peers.explainRunningVM() != "" {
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
			// With the note gone, the waiver needs no further write to that disk.
			m.secondary.waived.session = m.session
			m.toFenced(m.secondary.dismissal)
		} else if m.secondary.waived.session != "" {
			m.sendStatus() // the waiver may be sent now
		}
	case m.disks.Generation == 0:
		// The note could not be withdrawn.
		if !m.secondary.waived.isNoteKept {
			m.out.warn("cannot record that this host's copy of the VM is no longer current: " + ev.Err)
		}
		m.secondary.waived.isNoteKept = true
	default: // the note could not be saved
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

// forceStartHint tells an operator how to start the VM from images that may be outdated, and at
// what loss.
func (m *Machine) forceStartHint() string { return m.disks.FormatForceHint(m.Loses()) }

// startFromLocalDisks handles an operator's start on a host without a QEMU, while the ownership
// record names another host too. It returns why the VM cannot be started, or "".
func (m *Machine) startFromLocalDisks(a Ask) string {
	// The start is sure to lose nothing if the images are in order, and this host is the primary,
	// or is a secondary with current disks whose primary does not answer.
	losesNothing := m.disks.Judge().Lost == "" && (m.owner.Record.Primary == m.cfg.Self || m.disks.AreCurrent() && !m.peers.isUp(m.owner.Record.Primary))
	// Another host has handed the VM over to this host, and may still keep its paused QEMU.
	wasHandedOver := m.owner.Record.Primary == m.cfg.Self && m.owner.HandedOverBy() != ""
	// A waiting secondary ends when this host has won the record.
	isChoice := m.isSecondaryWaiting()
	switch {
	case m.peers.explainRunningVM() != "" && !wasHandedOver && !isChoice:
		return m.peers.explainRunningVM()
	case m.peers.explainRunningVM() != "" && !a.Force:
		why, _ := m.idle.explainWait()
		return why
	case m.disks.Judge().Useless:
		return m.disks.Judge().Lost
	case losesNothing, a.Force, a.Op == OpForce: // the start goes ahead
	case m.state == Ready && m.peers.isUp(m.owner.Record.Primary) && m.peers.lastStatus(m.owner.Record.Primary) != nil && m.peers.lastStatus(m.owner.Record.Primary).Images == "":
		// The primary's host answers, and reports nothing against its own images.
		return m.explainBusy() // the primary's host starts the VM, or reports why not
	default:
		return m.forceStartHint()
	}
	m.requests.add(a)
	m.startRequested, m.disks.Forced = true, !losesNothing
	c := claim{how: Alone, missing: true}
	if !losesNothing || m.owner.IsStale() {
		c.against = m.owner.Record.Generation // the operator overrules this record
	}
	reason := "started by an operator from the disks of host " + m.cfg.Self
	m.toClaiming(c, reason)
	if a.Op == OpForce && m.owner.WitnessDown && m.state == Claiming {
		m.force(promoteLaunch, Alone, reason)
	}
	return ""
}
