package ownership

import (
	"colod/coordinator/pair/identity"
	"colod/coordinator/witness"
)

// This file handles a witness that was set back or replaced.
//
// The record is the VM's ownership record. Its Generation rises with each change. A swap is a
// compare-and-swap of the record. A write is unconfirmed if it got no answer, and may still be
// applied. t.Record is the newest record that this host knows. While t.Known is false, that record
// is only the one that the previous run of colod has saved.
//
// For example, generation 7 names host a as the primary. Host b takes over, and writes generation
// 8. Then the witness is restored from a backup, and answers with generation 7 again. Host b finds
// that answer stale. Because generation 8 names only host b, that host may write its record again
// (MayRewrite).

// staleRecord tracks whether the witness holds an older record than the hosts, as after the restore
// of a backup. Such a record must decide nothing, because it can name a host that has lost the VM
// since. So each host saves the newest record that it knows, and sends its generation to the other
// hosts.
type staleRecord struct {
	found  bool           // the witness's last answer was stale
	record witness.Record // that answer
	// usurped means that the answer is not old, but that another machine with this host's name has
	// written it.
	usurped bool

	newestAtRead, newestAtSwap uint64 // highest known generation when the last read or swap began

	// identity of the witness of the saved record; "" = unknown, or replaced
	savedWitness  string
	former        witness.Record // the saved record, once its witness is known to be replaced
	formerWitness string         // identity of that witness
}

// DetectNewWitness sets the saved record aside if it came from another witness than id, because the
// generations of two witnesses cannot be compared. A record that was learned in this run of colod
// stays, because a running colod only moves to a witness that inherits the records.
func (t *Tracker) DetectNewWitness(id string) {
	s := &t.stale
	if !t.Known && id != "" && s.savedWitness != "" && id != s.savedWitness {
		s.former, s.formerWitness, t.Record = t.Record, s.savedWitness, witness.Record{}
		s.newestAtRead, s.savedWitness = 0, ""
	}
}

// FormerRecord returns the saved record of a replaced witness, as long as no other record is known.
func (t *Tracker) FormerRecord() witness.Record {
	if t.Record.Exists() {
		return witness.Record{}
	}
	return t.stale.former
}

// FormerWitness returns the identity of the witness of FormerRecord, or "".
func (t *Tracker) FormerWitness() string {
	if !t.FormerRecord().Exists() {
		return ""
	}
	return t.stale.formerWitness
}

// RestartedAfterEnd reports whether the record says that this host shut the VM down, although a
// later record of a replaced witness says that this host ran the VM again. That happens if other
// hosts write their older record back while this host is absent.
func (t *Tracker) RestartedAfterEnd() bool {
	r := &t.Record
	return r.Ended && r.Primary == t.self && t.WasPrimaryAtFormerWitness() && t.stale.former.Generation > r.Generation
}

// BeginRestore is BeginSwap for a witness without a record. It proposes FormerRecord with its
// generation, to which the notes about the disks refer.
func (t *Tracker) BeginRestore(op uint64) (prev, proposed witness.Record) {
	prev, proposed = t.registerSwap(op, witness.Record{}, t.stale.former.Generation-1, t.stale.former)
	t.stale.newestAtSwap = 0 // another host may have begun again with generation 1
	return prev, proposed
}

// WasPrimaryAtFormerWitness reports whether the record of a replaced witness named this host as the
// primary of a running VM.
func (t *Tracker) WasPrimaryAtFormerWitness() bool {
	return t.stale.former.Primary == t.self && !t.stale.former.Ended
}

// DetectStaleRead reports and remembers whether r, the result of the awaited read, is stale.
func (t *Tracker) DetectStaleRead(r witness.Record) bool {
	return t.detectStale(r, t.stale.newestAtRead)
}

// DetectStaleSwap reports and remembers whether r, the result of the awaited swap, is stale.
func (t *Tracker) DetectStaleSwap(r witness.Record) bool {
	return t.detectStale(r, t.stale.newestAtSwap)
}

// detectStale compares r with the generation that was known when the request began. A different
// record of the known generation is stale too, because only a witness that was set back reuses a
// generation.
func (t *Tracker) detectStale(r witness.Record, newest uint64) bool {
	known := &t.Record
	differs := r.Primary != known.Primary || r.Secondary != known.Secondary || r.Ended != known.Ended
	t.stale.usurped = t.Identity.IsUsurped(identity.Record(r))
	t.stale.found = t.stale.usurped || r.Generation < newest || r.Exists() && r.Generation == known.Generation && differs
	t.stale.record = r
	return t.stale.found
}

// IsStale reports whether the witness's last answer was a stale record.
func (t *Tracker) IsStale() bool { return t.stale.found }

// IsUsurped reports whether the stale record is that of another machine with this host's name.
func (t *Tracker) IsUsurped() bool { return t.stale.usurped }

// StaleRecord returns the witness's record, if IsStale is true.
func (t *Tracker) StaleRecord() witness.Record { return t.stale.record }

// MayRewrite reports whether this host may overwrite a stale record without an operator. newest is
// the highest generation that any connected host knows.
//
// A record that names one host alone stays true until that host changes it, so that host may write
// it again. A record with a secondary may be outdated, because the secondary's host may have taken
// over in a generation that the witness has lost. If the witness has no record at all, an operator
// removed it or replaced the witness. Then the last primary may write it again.
//
// A usurped record may always be overwritten. The other machine has written it directly over the
// record of this run of colod, so the copy of the VM here is the right one
// (identity.Tracker.IsUsurped).
func (t *Tracker) MayRewrite(newest uint64) bool {
	// alone is true if neither the record nor an unconfirmed write names a secondary.
	alone := t.Record.Secondary == "" && !t.unconfirmed.namesSecondary
	return t.stale.usurped || t.Record.Primary == t.self && newest <= t.Record.Generation && (alone || !t.stale.record.Exists())
}
