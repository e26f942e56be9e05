package ownership

import (
	"colod/coordinator/arbiter"
	"colod/internal/site/identity"
)

// staleRecord tracks whether the arbiter holds an older record than the nodes, as after the restore
// of a backup. Such a record must decide nothing, because it can name a node that has lost the
// guest since. So each node saves the newest record that it knows, and sends its generation to the
// other nodes.
type staleRecord struct {
	found  bool           // the arbiter's last answer was stale
	record arbiter.Record // that answer
	// usurped means that the answer is not old, but that a namesake of this node has written it.
	usurped bool

	newestAtRead, newestAtSwap uint64 // highest known generation when the last read or swap began

	savedArbiter  string         // identity of the arbiter of the saved record; "" = unknown, or replaced
	former        arbiter.Record // the saved record, once its arbiter is known to be replaced
	formerArbiter string         // identity of that arbiter
}

// DetectNewArbiter sets the saved record aside if it came from another arbiter than id, because the
// generations of two arbiters cannot be compared. A record of this run stays: while colod runs, it
// only moves to an arbiter that inherits the records.
func (t *Tracker) DetectNewArbiter(id string) {
	s := &t.stale
	if !t.Known && id != "" && s.savedArbiter != "" && id != s.savedArbiter {
		s.former, s.formerArbiter, t.Record = t.Record, s.savedArbiter, arbiter.Record{}
		s.newestAtRead, s.savedArbiter = 0, ""
	}
}

// FormerRecord returns the saved record of a replaced arbiter, as long as no other record is known.
func (t *Tracker) FormerRecord() arbiter.Record {
	if t.Record.Exists() {
		return arbiter.Record{}
	}
	return t.stale.former
}

// FormerArbiter returns the identity of the arbiter of FormerRecord, or "".
func (t *Tracker) FormerArbiter() string {
	if !t.FormerRecord().Exists() {
		return ""
	}
	return t.stale.formerArbiter
}

// RestartedAfterEnd reports whether the record says that this node ended the guest, although it ran
// the guest by a later record of a replaced arbiter. Other nodes write such a record back without it.
func (t *Tracker) RestartedAfterEnd() bool {
	r := &t.Record
	return r.Ended && r.Speaker == t.self && t.WasPrimaryAtFormerArbiter() && t.stale.former.Generation > r.Generation
}

// BeginRestore is BeginSwap for an arbiter without a record. It proposes FormerRecord with its
// generation, to which the notes about the disks refer.
func (t *Tracker) BeginRestore(op uint64) (prev, proposed arbiter.Record) {
	prev, proposed = t.registerSwap(op, arbiter.Record{}, t.stale.former.Generation-1, t.stale.former)
	t.stale.newestAtSwap = 0 // another node may have begun again with generation 1
	return prev, proposed
}

// WasPrimaryAtFormerArbiter reports whether the record of a replaced arbiter named this node as the
// primary of a running guest.
func (t *Tracker) WasPrimaryAtFormerArbiter() bool {
	return t.stale.former.Speaker == t.self && !t.stale.former.Ended
}

// DetectStaleRead reports and remembers whether r, the result of the awaited read, is stale.
func (t *Tracker) DetectStaleRead(r arbiter.Record) bool {
	return t.detectStale(r, t.stale.newestAtRead)
}

// DetectStaleSwap reports and remembers whether r, the result of the awaited swap, is stale.
func (t *Tracker) DetectStaleSwap(r arbiter.Record) bool {
	return t.detectStale(r, t.stale.newestAtSwap)
}

// detectStale compares r with the generation that was known when the request began. A different
// record of the known generation is stale too: only an arbiter that was set back reuses one.
func (t *Tracker) detectStale(r arbiter.Record, newest uint64) bool {
	known := &t.Record
	differs := r.Speaker != known.Speaker || r.Standby != known.Standby || r.Ended != known.Ended
	t.stale.usurped = t.Identity.IsUsurped(identity.Record(r))
	t.stale.found = t.stale.usurped || r.Generation < newest || r.Exists() && r.Generation == known.Generation && differs
	t.stale.record = r
	return t.stale.found
}

// IsStale reports whether the arbiter's last answer was a stale record.
func (t *Tracker) IsStale() bool { return t.stale.found }

// IsUsurped reports whether the stale record is that of another machine with this node's name.
func (t *Tracker) IsUsurped() bool { return t.stale.usurped }

// StaleRecord returns the arbiter's record, if IsStale is true.
func (t *Tracker) StaleRecord() arbiter.Record { return t.stale.record }

// MayRewrite reports whether this node may overwrite a stale record without an operator. newest is
// the highest generation that any connected node knows.
//
// A record that names one node alone stays true until that node changes it, so that node may write
// it again. If the arbiter has no record at all, an operator removed it or replaced the arbiter.
// Then the last primary may write it again.
func (t *Tracker) MayRewrite(newest uint64) bool {
	alone := t.Record.Standby == "" && !t.unconfirmed.namesSecondary
	return t.stale.usurped || t.Record.Speaker == t.self && newest <= t.Record.Generation && (alone || !t.stale.record.Exists())
}
