package pair

// This file handles disks that differ between the two hosts. A comparison of the disks may find
// that the images of two hosts differ. It cannot tell which are damaged, but the VM has been
// reading the primary's. On the other images it could silently read other bytes than before, so
// only an operator moves it there. If the primary is lost, the secondary keeps its copy and waits
// for that choice. The VM is then out of service, as an unprotected VM would be.
//
// m.damage.Host is the host whose images the VM did not run on when the difference was found.
// m.owner.Record is the ownership record. To claim is to try to win that record for a takeover
// (claiming.go). m.secondary.heldTakeover is the reason of a takeover that waits (secondary.go).

// explainDamage returns why the VM should not be moved to a host: that host's disks differ from the
// primary's. It returns "" if no difference is known.
func (m *Machine) explainDamage(host string) string {
	if m.damage.Host != host || host == "" {
		return ""
	}
	return "the disks differ, and colod cannot tell which are damaged: " + m.damage.How + "; colod disk repair " + m.cfg.VM + " chooses the primary's"
}

// doDisksDiffer reports whether the disks of the two hosts in the ownership record are known to
// differ.
func (m *Machine) doDisksDiffer() bool { return m.explainDamage(m.owner.Record.Secondary) != "" }

// explainDiskChoice tells an operator how to continue a VM that has lost its primary while the
// disks differ.
func (m *Machine) explainDiskChoice() string {
	r := &m.owner.Record
	return m.explainHeldTakeover() + ". To boot from those of host " + r.Primary + ", run colod start " + m.cfg.VM + " --force on host " + r.Primary
}

func (m *Machine) explainHeldTakeover() string {
	host := m.owner.Record.Secondary
	return "the disks differ, so host " + host + " does not take over. To continue with its disks, run colod failover " + m.cfg.VM + " --force on host " + host
}

// isSecondaryWaiting reports on the primary's host whether the secondary keeps its copy for an
// operator's choice. It no longer does once it was chosen, even if the record does not show that.
func (m *Machine) isSecondaryWaiting() bool {
	s := m.peers.lastStatus(m.owner.Record.Secondary)
	isIdle := s != nil && s.HasQEMU && s.Role != Primary && s.State != Claiming && s.State != Promoting
	return isIdle && m.owner.Record.Primary == m.cfg.Self && m.doDisksDiffer()
}

// followsOtherDisks reports whether the secondary here has a primary, which may hang, and whether
// their disks differ.
func (m *Machine) followsOtherDisks() bool {
	return m.role == Secondary && (m.state == Protected || m.state == Checkpointing) && m.doDisksDiffer()
}

// awaitsDiskChoice reports whether the secondary here has lost its primary, and waits for an
// operator because the disks differ. In Idle, a restarted colod has found that secondary.
func (m *Machine) awaitsDiskChoice() bool {
	primary := m.peers.lastStatus(m.owner.Record.Primary)
	isFound := m.state == Idle && m.qemu.isActive() && m.owner.Record.Secondary == m.cfg.Self && (primary == nil || !primary.HasQEMU)
	return m.doDisksDiffer() && (m.secondary.heldTakeover != "" || isFound)
}

// chooseSecondaryDisks carries out the takeover that has waited for an operator. It still needs the
// ownership record.
func (m *Machine) chooseSecondaryDisks() {
	c := claim{how: TakeOver}
	if m.state == Idle {
		c = claim{how: Alone, missing: true}
		m.qemu.keepPaused, m.qemu.resumeWhenFreed = false, m.qemu.paused
	}
	m.toClaiming(c, "an operator has chosen the disks of host "+m.cfg.Self)
}

// describeSecondaryDamage returns how the secondary's disks are damaged, or "". The primary sends
// this in its status.
func (m *Machine) describeSecondaryDamage() string {
	if m.role != Primary || m.damage.Host != m.partner || m.partner == "" {
		return ""
	}
	return clip(m.damage.How)
}
