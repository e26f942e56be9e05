package pair

import (
	"colod/coordinator/pair/identity"
	"colod/coordinator/witness"
)

// While the ownership record names two hosts, the disks of both hold every write that clients saw
// confirmed. That stays true after one host has won the record, until output leaves that host. So a
// winner that cannot launch QEMU, and has released no output, yields: it writes the other host into
// the record as the primary. A restarted colod cannot know whether output was released, and so
// keeps the record.
//
// The winner's images may have writes that no client has seen, and that the other host lacks. So
// the next copy to the winner keeps those images instead of overwriting them.
//
// A claim is the attempt to win the record (claiming.go), and the winner launches QEMU in the state
// Promoting (promoting.go). The record's generation grows by one with each write.

// yieldAfter is the number of failed launches in a row after which the winner yields. It is more
// than one, because the roster may undo the settings that made the first launch fail.
const yieldAfter = 2

// rival is the other host of the record that a claim replaces. Its zero value allows no yield.
type rival struct {
	host         string
	generation   uint64 // of that record
	wasSecondary bool   // that record named the rival as the secondary
}

// findRival returns the host to which a claim that begins now could yield.
func (st *claimingState) findRival() rival {
	m := st.m
	r := m.owner.Record
	switch {
	case r.Secondary == "" || st.planned || st.against != 0 || m.forced || m.disks.Forced || m.cfg.Identity.IsAlone():
		// The other host's disks are not known to be as good as those here: the record names no
		// secondary, the VM was handed over, an operator has forced something, or the disks here
		// have writes of their own already.
		return rival{}
	case r.Secondary == m.cfg.Self:
		return rival{host: r.Primary, generation: r.Generation}
	}
	return rival{host: r.Secondary, generation: r.Generation, wasSecondary: true}
}

// hasFailedToLaunch reports whether enough launches have failed, the data path is not being opened,
// and no QEMU is left.
func (st *promotingState) hasFailedToLaunch() bool {
	return st.failed >= yieldAfter && st.m.path.opening == 0 && st.m.qemu.isGone()
}

// holdsWonRecord reports whether the ownership record is still the one that this host has won from
// the rival, and no write of this host can change it.
func (st *promotingState) holdsWonRecord() bool {
	m := st.m
	return m.owner.Record.Generation == st.rival.generation+1 && m.owner.MayRunAlone() && !m.owner.MayChange()
}

// yield gives the VM to the rival if that is safe, and reports whether it did. why is the cause
// of the last failed launch.
func (st *promotingState) yield(why string) bool {
	m, to := st.m, st.rival
	if to.host == "" || !st.hasFailedToLaunch() || m.forced || m.maint.on || !st.holdsWonRecord() {
		return false
	}
	if s := m.peers.lastStatus(to.host); s == nil || !s.Ready || m.explainDamage(to.host) != "" {
		return false
	}
	var heir uint64 // the generation for which the rival's disks were current as a secondary's
	if to.wasSecondary {
		heir = to.generation
	}
	// The offer goes into the record. It is nil if the rival would not accept it and start the VM.
	offer := m.cfg.Identity.OfferYield(to.host, heir)
	if offer == nil {
		return false
	}
	reason := clip("host " + m.cfg.Self + " cannot run the VM, and gives way to host " + to.host + ": " + why)
	m.out.emit(Note{Text: reason})
	m.become(Idle, NoRole, reason)
	m.idle.wait = waitFacts
	m.mute()
	swap := Swap{Op: m.out.newOp()}
	swap.Prev, _ = m.owner.BeginSwap(swap.Op, witness.Record{Primary: to.host, Reason: identity.StripMark(reason)})
	swap.Next = m.owner.Stamp(identity.Write{Yield: offer})
	m.out.emit(swap)
	return true
}
