package pair

import "fmt"

// An operator can replace the arbiter by an empty one while colod is stopped. The nodes then still
// have their notes of the old record. Without them the first node would take the pair for a new
// one, and start a guest that was shut down or deleted on purpose.

// restoreFormerRecord handles a missing record while no node is known to have a VM. The node with
// the newest note writes that back. It waits for all other nodes first: one of them may have started
// the guest since, and an older record would end its VM.
func (st *idleState) restoreFormerRecord() {
	m := st.m
	former := m.owner.FormerRecord()
	st.wait = waitFormer
	st.schedulePoll()
	for _, name := range append([]string{former.Speaker, former.Standby}, m.peers.order...) {
		switch s := m.peers.lastStatus(name); {
		case name == "" || name == m.cfg.Self:
		case s == nil || s.Waives && s.Arbiter != m.owner.Arbiter: // the first releases name no arbiter
			m.reportWait(fmt.Sprintf("the new arbiter has no ownership record; waiting for %[1]s, which may know a newer one. "+
				"If %[1]s is lost, start the guest from the disks here: colod vm start %[2]s --force", name, m.cfg.Pair), true)
			return
		case s.Former > former.Generation:
			m.setReason("the new arbiter has no ownership record; " + name + " writes it again")
			return
		}
	}
	st.wait = waitCreate
	a := Swap{Op: m.out.newOp()}
	a.Prev, a.Next = m.owner.BeginRestore(a.Op)
	m.out.emit(a)
}

// knowsFormerRecord reports whether this node or a connected one has a record of a replaced arbiter.
func (ps *peerSet) knowsFormerRecord() bool {
	for _, p := range ps.by {
		if p.status != nil && p.status.Former != 0 {
			return true
		}
	}
	return ps.owner.FormerRecord().Exists()
}
