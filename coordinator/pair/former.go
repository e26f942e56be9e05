package pair

import "fmt"

// This file restores the ownership record at a new witness. An operator can replace the witness by
// an empty one while colod is stopped. The hosts then still have their notes of the old record.
// Without those notes, the first host would take the VM for a new one, and start it even if it was
// shut down or deleted on purpose.
//
// The former record is the replaced witness's record, as a host has saved it. In a host's status,
// Former is the generation of that record, which grows with each write, and Witness is the identity
// of the witness that the host uses now (message.go).

// restoreFormerRecord handles a missing record while no host is known to have a QEMU for the VM.
// The host with the newest note writes that record back. It waits for all other hosts first,
// because one of them may have started the VM since, and an older record would end that host's
// QEMU.
func (st *idleState) restoreFormerRecord() {
	m := st.m
	former := m.owner.FormerRecord()
	st.wait = waitFormer
	st.schedulePoll()
	names := m.peers.order
	if !former.Ended { // the record of a VM that ended long ago may name a host that is gone
		names = append([]string{former.Primary, former.Secondary}, names...)
	}
	for _, name := range names {
		switch s := m.peers.lastStatus(name); {
		case name == "" || name == m.cfg.Self:
		case s == nil || s.Witness != m.owner.Witness:
			// That host has not reported, or has not reached the new witness yet.
			m.reportWait(fmt.Sprintf("the new witness has no ownership record; waiting for host %[1]s, which may know a newer one. "+
				"If host %[1]s is lost, start the VM from the disks here: colod start %[2]s --force", name, m.cfg.VM), true)
			return
		case s.Former != 0 && former.Exists() && s.FormerWitness != m.owner.FormerWitness():
			// Generations of different witnesses cannot be compared, so an operator decides.
			m.reportWait(fmt.Sprintf("the new witness has no ownership record, and hosts %s and %s have used different witnesses before. "+
				"Start the VM on the host that ran it last: colod start %s --force", m.cfg.Self, name, m.cfg.VM), true)
			return
		case s.Former > former.Generation:
			m.setReason("the new witness has no ownership record; host " + name + " writes it again")
			return
		}
	}
	st.wait = waitCreate
	a := Swap{Op: m.out.newOp()}
	a.Prev, a.Next = m.owner.BeginRestore(a.Op)
	m.out.emit(a)
}

// knowsFormerRecord reports whether this host or a connected one has a record of a replaced
// witness.
func (ps *peerSet) knowsFormerRecord() bool {
	for _, p := range ps.by {
		if p.status != nil && p.status.Former != 0 {
			return true
		}
	}
	return ps.owner.FormerRecord().Exists()
}

// findUnplacedRecord returns a connected host that has saved a record and does not know its witness
// yet, or "". That record may be of a replaced witness.
func (ps *peerSet) findUnplacedRecord() string {
	for _, name := range ps.order {
		if s := ps.lastStatus(name); s != nil && s.Generation != 0 && s.Witness == "" && ps.owner.Witness != "" {
			return name
		}
	}
	return ""
}

// anyOwesStatus reports whether a connected host has not sent its status yet.
func (ps *peerSet) anyOwesStatus() bool {
	for _, p := range ps.by {
		if p.up && p.status == nil {
			return true
		}
	}
	return false
}
