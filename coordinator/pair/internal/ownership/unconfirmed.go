package ownership

import "colod/coordinator/witness"

// unconfirmedWrite tracks whether a write may still reach the witness: one with an unknown outcome,
// or one by the previous run of colod. The write is a swap: a compare-and-swap of the ownership
// record, which raises the record's generation.
//
// Such a write can only be applied to the generation that it was made for. While the record has
// that generation, a read does not prove that this host may run the VM alone. Only a swap that this
// host wins does, because no late write can follow it.
type unconfirmedWrite struct {
	possible       bool
	namesSecondary bool   // one such write names a secondary
	gen            uint64 // the generation that it would replace
	recordSeen     bool   // until the first answer, a write to any generation may be late
}

// add registers a write of r over generation gen whose outcome is unknown.
func (u *unconfirmedWrite) add(gen uint64, r witness.Record) {
	u.possible, u.namesSecondary, u.gen = true, u.namesSecondary || r.Secondary != "", gen
}

// observe registers the generation at the witness. won is true if this host's swap wrote it.
func (u *unconfirmedWrite) observe(gen uint64, won bool) {
	switch {
	case won:
		*u = unconfirmedWrite{recordSeen: true}
	case !u.recordSeen:
		u.possible, u.gen, u.recordSeen = true, gen, true
	case u.possible && gen > u.gen:
		u.possible, u.namesSecondary = false, false
	}
}
