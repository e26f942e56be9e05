package pair

import (
	"colod/coordinator/arbiter"
	"colod/internal/site/identity"
)

// While the record names two nodes, the disks of both hold every write that clients saw confirmed.
// That stays true after one of them has won the record, until output leaves it. So a winner that
// cannot launch the guest, and has released nothing, writes the other node into the record.

// yieldAfter is the number of failed launches in a row after which the winner gives way. Between the
// first two, the roster may undo the settings that were the cause.
const yieldAfter = 2

// rival is the other node of the record that a claim replaces. Its zero value allows no yield.
type rival struct {
	node       string
	generation uint64 // of that record
	wasStandby bool
}

// findRival returns the node to which a claim that begins now could yield.
func (st *claimingState) findRival() rival {
	m := st.m
	r := m.owner.Record
	switch {
	case r.Standby == "" || st.planned || st.against != 0 || m.forced || m.disks.Forced || m.cfg.Identity.IsAlone():
		return rival{}
	case r.Standby == m.cfg.Self:
		return rival{node: r.Speaker, generation: r.Generation}
	}
	return rival{node: r.Standby, generation: r.Generation, wasStandby: true}
}

// yield gives the guest to the rival if that is safe, and reports whether it did. why is the cause
// of the last failed launch.
func (st *promotingState) yield(why string) bool {
	m, to := st.m, st.rival
	if to.node == "" || st.failed < yieldAfter || m.path.opening != 0 || !m.vm.isGone() || m.forced || m.maint.on ||
		m.owner.Record.Generation != to.generation+1 || !m.owner.MayRunAlone() || m.owner.MayChange() {
		return false
	}
	if s := m.peers.lastStatus(to.node); s == nil || !s.Ready {
		return false
	}
	var heir uint64
	if to.wasStandby {
		heir = to.generation
	}
	offer := m.cfg.Identity.OfferYield(to.node, heir)
	if offer == nil {
		return false
	}
	reason := clip("host " + m.cfg.Self + " cannot run the VM, and gives way to host " + to.node + ": " + why)
	m.out.emit(Note{Text: reason})
	m.become(Idle, NoRole, reason)
	m.idle.wait = waitFacts
	m.mute()
	swap := Swap{Op: m.out.newOp()}
	swap.Prev, _ = m.owner.BeginSwap(swap.Op, arbiter.Record{Speaker: to.node, Reason: identity.StripMark(reason)})
	swap.Next = m.owner.Stamp(identity.Write{Yield: offer})
	m.out.emit(swap)
	return true
}
