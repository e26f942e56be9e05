// Package ownership tracks what one host knows about the ownership record of a VM. That record is
// the witness's entry that names the VM's primary and secondary.
//
// The package does no I/O and does not know the pair machine. That machine reports each read and
// swap of the record, and asks a Tracker what the record allows.
package ownership

import (
	"time"

	"colod/coordinator/pair/identity"
	"colod/coordinator/witness"
)

// In a record, Ended says that the VM was shut down, deleted or released, and the generation grows
// with each write. A swap is a compare-and-swap of the record. A write is unconfirmed if it got no
// answer, and may still be applied (unconfirmed.go). A record is stale if the witness went back to
// it, as after the restore of a backup (stale.go). The record's Reason carries marks, such as that
// of a handover (reason.go). A released VM keeps running without colod.

// Tracker holds the newest known record, and the reads and swaps that are in flight.
type Tracker struct {
	Record  witness.Record // the newest known record, possibly saved by the previous run of colod
	Known   bool           // Record was learned in this run of colod
	Witness string         // identity of the witness that this host uses; "" = not known yet

	Identity *identity.Tracker // is told of each record that is learned

	ReadOp, SwapOp uint64         // operations whose results are awaited; 0 = none
	ReadAt         time.Duration  // when the last read began
	Proposed       witness.Record // what the last swap was to write

	MustReread       bool // the last swap failed or has an unknown outcome
	WitnessDown      bool // the witness did not answer the last request
	RewriteRequested bool // an operator wants Record written over a stale one

	vm, self    string
	replacedGen uint64 // generation that the last swap was to replace
	unconfirmed unconfirmedWrite
	stale       staleRecord
}

// New returns the tracker of the host self for the named VM.
func New(vm, self string, id *identity.Tracker) Tracker {
	return Tracker{vm: vm, self: self, Identity: id}
}

// Restore loads the record that the previous run of colod saved, and the identity of its witness.
// namedSecondary is true if that run was about to write a secondary into the record.
func (t *Tracker) Restore(r witness.Record, witnessID string, namedSecondary bool) {
	t.Record, t.stale.savedWitness, t.unconfirmed.namesSecondary = r, witnessID, namedSecondary
}

// Learn stores a record. Generations only grow, so a lower one is a late answer and is ignored.
func (t *Tracker) Learn(r witness.Record) {
	if t.Known && r.Generation < t.Record.Generation {
		return
	}
	t.Record, t.Known = r, true
	t.Identity.Observe(identity.Record(r))
}

// BeginRead registers a read. newest is the highest generation that any connected host knows. The
// answer is compared with that generation to detect a stale record. It is taken now, because a host
// may learn of a newer record while a correct answer is still on its way.
func (t *Tracker) BeginRead(op, newest uint64, now time.Duration) {
	t.ReadOp, t.stale.newestAtRead, t.ReadAt = op, newest, now
}

// FinishRead stores the result of a successful read.
func (t *Tracker) FinishRead(r witness.Record) { t.acceptAnswer(r, false) }

// BeginSwap registers a swap to next. It returns the record to compare against, and next with the
// VM's name and the new generation. The result of an earlier swap is no longer awaited.
func (t *Tracker) BeginSwap(op uint64, next witness.Record) (prev, proposed witness.Record) {
	return t.registerSwap(op, t.Record, t.Record.Generation, next)
}

// BeginRewrite is BeginSwap for a witness that holds a stale record. The new generation is above
// newest, the highest one that any connected host knows.
func (t *Tracker) BeginRewrite(op, newest uint64, next witness.Record) (prev, proposed witness.Record) {
	return t.registerSwap(op, t.stale.record, max(newest, t.stale.record.Generation), next)
}

// Stamp appends a mark to the Reason of the record of the swap that has just begun, and returns
// that record. The mark (package identity) says which run of colod writes the record, and which
// history of the disks the record is about. A run is one colod process, from its start to its end.
// The host's name alone is not enough, because a replaced or cloned machine has the same name.
func (t *Tracker) Stamp(w identity.Write) witness.Record {
	t.Proposed.Reason += t.Identity.Stamp(identity.Record(t.Proposed), w)
	return t.Proposed
}

func (t *Tracker) registerSwap(op uint64, prev witness.Record, gen uint64, next witness.Record) (_, _ witness.Record) {
	t.AbandonSwap()
	next.VM, next.Generation = t.vm, gen+1
	t.replacedGen, t.Proposed = prev.Generation, next
	t.SwapOp, t.stale.newestAtSwap = op, gen
	return prev, next
}

// AbandonSwap stops waiting for the swap in flight, if there is one. It may still be applied.
func (t *Tracker) AbandonSwap() {
	if t.SwapOp != 0 {
		t.unconfirmed.add(t.replacedGen, t.Proposed)
		t.SwapOp = 0
	}
}

// FinishSwap stores the record that the witness holds after a swap that was won or lost.
func (t *Tracker) FinishSwap(r witness.Record, won bool) { t.acceptAnswer(r, won) }

// FailSwap registers a swap that was neither won nor lost. mayApply is false if it is certain that
// nothing was written.
func (t *Tracker) FailSwap(mayApply bool) {
	if mayApply {
		t.unconfirmed.add(t.replacedGen, t.Proposed)
	}
	t.MustReread, t.WitnessDown = true, true
}

func (t *Tracker) acceptAnswer(r witness.Record, won bool) {
	t.MustReread, t.WitnessDown = false, false
	t.unconfirmed.observe(r.Generation, won)
	t.Learn(r)
}

// HasUnconfirmedWrite reports whether a write of this host may still reach the witness.
func (t *Tracker) HasUnconfirmedWrite() bool { return t.unconfirmed.possible }

// MayChange reports whether a write of this host is in flight or unconfirmed.
func (t *Tracker) MayChange() bool { return t.SwapOp != 0 || t.unconfirmed.possible }

// OwnsAlone reports whether the witness's record names this host and no secondary, and no
// unconfirmed write can change that. For example, a write that names a secondary may time out and
// still be applied later. That secondary could then take over.
//
// A record that another run of colod wrote does not count, because it may come from another machine
// with this host's name (see Stamp). This run must write the record itself first.
func (t *Tracker) OwnsAlone() bool {
	r := &t.Record
	return r.Primary == t.self && r.Secondary == "" && !r.Ended && !t.unconfirmed.possible && !t.stale.found && !t.Identity.IsOfAnotherRun()
}

// MayRunAlone reports whether this host may release the VM's output without a secondary: it owns
// the VM alone, and is not recording the VM's end.
func (t *Tracker) MayRunAlone() bool { return t.OwnsAlone() && (t.SwapOp == 0 || !t.Proposed.Ended) }

// IsClaimable reports whether there is no record, or it names this host in either role.
func (t *Tracker) IsClaimable() bool {
	return !t.Record.Exists() || t.Record.Primary == t.self || t.Record.Secondary == t.self
}

// HandedOverBy returns the host that handed the VM over to the record's primary, and may not know
// yet that it runs there. It returns "" if there is none.
func (t *Tracker) HandedOverBy() string {
	host := ParseReason(t.Record.Reason).HandedOverBy
	if t.Record.Secondary != "" || t.Record.Ended || host == t.Record.Primary {
		return ""
	}
	return host
}

// OtherCopy returns the host that may hold the VM besides the record's primary: the secondary, or
// the host that handed the VM over. It returns "" if there is none.
func (t *Tracker) OtherCopy() string {
	if t.Record.Secondary != "" {
		return t.Record.Secondary
	}
	return t.HandedOverBy()
}

// ReleasedBy returns the host that released the VM from colod, or "". Only that host can tell
// whether the VM's QEMU still runs.
func (t *Tracker) ReleasedBy() string {
	if t.Record.Ended && ParseReason(t.Record.Reason).Released {
		return t.Record.Primary
	}
	return ""
}

// IsReleasedHere reports whether this host released the VM from colod.
func (t *Tracker) IsReleasedHere() bool { return t.ReleasedBy() == t.self }

// IsDeleted reports whether the VM was deleted.
func (t *Tracker) IsDeleted() bool { return t.Record.Ended && ParseReason(t.Record.Reason).Deleted }
