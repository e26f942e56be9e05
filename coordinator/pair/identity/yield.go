package identity

import "slices"

// A host may win the ownership record and then be unable to run the VM. If it has released no
// output, it yields: it gives the VM back to the other host of the previous record. Its newest
// epoch then has no write that a client has seen, and the mark says so. The other host checks that
// its disks are those from which that epoch began.
//
// An epoch is here a period in which one host wrote the VM's disks, alone or with one secondary,
// and Head is a host's newest epoch (history.go). The mark is the summary of the disks' history in
// the ownership record (mark.go). t.open says that only this host can have its head (tracker.go).

// Yield is the part of a mark by which a host gives the VM back.
type Yield struct {
	Void   Epoch `json:"void,omitempty"`   // the epoch in which no output was released
	Parent Epoch `json:"parent,omitempty"` // the epoch before, which both hosts wrote
	// Heir is the generation for which the other host's disks must be noted as current, if that
	// host was the secondary. It is 0 if that host was the primary.
	Heir uint64 `json:"heir,omitempty"`
}

// IsAlone reports whether the disks here have an epoch of this run that no other host can have.
func (t *Tracker) IsAlone() bool { return t.open }

// OfferYield returns the Yield that gives the VM back to host, or nil if that host would not accept
// it and start the VM.
func (t *Tracker) OfferYield(host string, heir uint64) *Yield {
	if !t.HasDisks {
		return &Yield{}
	}
	r, epochs := t.peers[host], t.history.Epochs
	if r == nil || !t.open || len(epochs) < 2 || r.Head() != epochs[len(epochs)-2] || heir != 0 && r.Heir != heir {
		return nil
	}
	if t.images != nil && (r.Images == nil || slices.ContainsFunc(r.Images.List, isDoubted) || isDamaged(t.side(host), t.own())) {
		return nil
	}
	return &Yield{Void: t.history.Head(), Parent: r.Head(), Heir: heir}
}

func (t *Tracker) isYieldedTo() bool {
	return t.mark != nil && t.mark.Yield != nil && t.record.Primary == t.Self.Name
}

// TakesYield reports whether the newest record yields to this host, and the disks here have all
// writes that clients have seen.
func (t *Tracker) TakesYield() bool {
	if !t.isYieldedTo() {
		return false
	}
	y := t.mark.Yield
	return y.Parent != "" && y.Parent == t.history.Head() && (y.Heir == 0 || y.Heir == t.heir)
}
