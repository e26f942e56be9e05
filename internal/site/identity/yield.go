package identity

import "slices"

// A host may win the record and then be unable to run the VM. If no output has left it, it yields to
// the other host of the record before. Its newest epoch then has no write that a client has seen, and
// the mark says so. The other host checks that its disks are those from which that epoch began.

// Yield is that part of a mark.
type Yield struct {
	Void   Epoch `json:"void,omitempty"`   // the epoch in which nothing was released
	Parent Epoch `json:"parent,omitempty"` // the one before, which both hosts have written
	// Heir is the generation for which the other host's disks must be noted as current, because it was
	// the secondary. It is 0 if it was the primary.
	Heir uint64 `json:"heir,omitempty"`
}

// IsAlone reports whether the disks here have an epoch of this run that no other host can have.
func (t *Tracker) IsAlone() bool { return t.open }

// OfferYield returns the mark for a yield to host, or nil if that host would not start the VM by it.
func (t *Tracker) OfferYield(host string, heir uint64) *Yield {
	if !t.HasDisks {
		return &Yield{}
	}
	r, epochs := t.peers[host], t.history.Epochs
	if r == nil || !t.open || len(epochs) < 2 || r.Head() != epochs[len(epochs)-2] || heir != 0 && r.Heir != heir {
		return nil
	}
	// A host with 0011e8a6 reports no images, and knows no yield.
	if t.images != nil && (r.Images == nil || slices.ContainsFunc(r.Images.List, isDoubted) || isDamaged(t.side(host), t.own())) {
		return nil
	}
	return &Yield{Void: t.history.Head(), Parent: r.Head(), Heir: heir}
}

func (t *Tracker) isYieldedTo() bool {
	return t.mark != nil && t.mark.Yield != nil && t.record.Speaker == t.Self.Name
}

// TakesYield reports whether the newest record yields to this host, and the disks here have all that
// clients have seen.
func (t *Tracker) TakesYield() bool {
	if !t.isYieldedTo() {
		return false
	}
	y := t.mark.Yield
	return y.Parent != "" && y.Parent == t.history.Head() && (y.Heir == 0 || y.Heir == t.heir)
}
