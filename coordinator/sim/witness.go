package sim

import (
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/coordinator/witness/rollcall"
)

// This file simulates the witness, and a host's requests to it. Names from other files:
//   - n.colod runs a function after a delay, unless that run of colod has ended by then. w.after
//     runs it in any case, so a write that is on its way outlives the colod that sent it.
//   - n.arbLane stands for the driver's worker for the witness, which makes one request at a time.
//   - w.opt.Mutation is a deliberate fault that the simulation's checks have to find (mutation.go).
//   - w.chance(n) is true once in n calls while faults are on.

// witnessModel is the witness: one ownership record behind a network, changed by compare-and-swap.
type witnessModel struct {
	rec   witness.Record
	stray witness.Record // the record of a second witness, which a host uses by mistake
	down  int64          // unreachable for all hosts until this time
	cut   [maxHosts]bool // unreachable for one host

	// the last signs of life of the roll call (see rollcall.go)
	signs   [maxHosts][maxHosts]rollcall.Sign // from one host to another
	isExact bool                              // no write is lost or late by chance
}

const witnessTimeout = 3 * sec

// The identities of two witnesses. If all hosts use the same witness, it has no identity.
const (
	rightWitness = "right"
	wrongWitness = "wrong"
)

// record returns the ownership record of the witness that this host uses.
func (n *host) record() *witness.Record {
	if n.witness == wrongWitness {
		return &n.w.arb.stray
	}
	return &n.w.arb.rec
}

func (w *world) witnessReaches(n *host) bool { return w.now >= w.arb.down && !w.arb.cut[n.i] }

// readRecord reads the ownership record, which may be outdated when the pair machine gets it.
func (n *host) readRecord(a pair.ReadRecord) {
	w := n.w
	n.arbLane.do(func(done func()) {
		n.colod(w.between(100*us, 4*ms), func() {
			if !w.witnessReaches(n) {
				n.colod(w.between(ms, 300*ms), func() {
					done()
					n.step(pair.RecordRead{Op: a.Op, Err: "the witness does not answer"})
				})
				return
			}
			rec := *n.record()
			n.colod(w.between(50*us, 2*ms), func() {
				done()
				n.tellImage()
				n.step(pair.RecordRead{Op: a.Op, Record: rec, Witness: n.witness})
			})
		})
	})
}

// swap writes the ownership record. The write may be applied at once, late or never, and its answer
// may be lost. But it is applied at most once.
func (n *host) swap(a pair.Swap) {
	w := n.w
	// A swap raises the generation by one. It may skip some only in stories that restore backups.
	if a.Next.Generation <= a.Prev.Generation || a.Next.Generation > a.Prev.Generation+1 && !w.opt.SetBack {
		w.fail("model", "%s asks for a swap from generation %d to %d", n.name, a.Prev.Generation, a.Next.Generation)
	}
	if err := a.Next.Check("g"); err != nil {
		w.fail("model", "%s asks for a swap to a bad record: %v", n.name, err)
	}
	// A secondary that the record names may take over, and this host must remember that across a
	// restart. So the swap waits until the host's notes are saved, as in the driver. n.naming
	// stands for that note, and n.image.noting is when the last note will be on the disk.
	if a.Next.Secondary != "" {
		n.naming = n.m.Record()
		n.arbLane.do(func(done func()) { n.colod(max(n.image.noting-w.now, 0)+us, done) })
	}
	rec := n.record()
	apply := func() bool {
		if *rec != a.Prev && w.opt.Mutation != NoCompare {
			return false
		}
		if w.opt.SetBack {
			w.past.noteRecord(*rec, a.Next)
		}
		// A namesake is a second machine with a host's name. fitsRecord needs the first record that
		// it replaces.
		if n.namesake && !n.found.Exists() {
			n.found = *rec
		}
		*rec = a.Next
		w.logf("record: %v (%s)", a.Next, a.Next.Reason)
		w.checkAlone()
		return true
	}
	n.arbLane.do(func(done func()) {
		answer := func(d int64, ev pair.Swapped) {
			n.colod(d, func() {
				done()
				ev.Witness = n.witness
				if w.opt.Mutation == PromoteUnrecorded && ev.Outcome != pair.SwapWon && a.Next.Secondary == "" && !a.Next.Ended {
					ev.Outcome, ev.Record = pair.SwapWon, a.Next
				}
				n.step(ev)
			})
		}
		unknown := pair.Swapped{Op: a.Op, Outcome: pair.SwapUnknown, Err: "no answer in time"}
		w.after(w.between(200*us, 5*ms), func() {
			switch {
			case !w.witnessReaches(n):
				if w.rnd(3) == 0 {
					// The write is on its way while the witness is unreachable. It may arrive, or
					// not.
					w.after(w.between(ms, 6*sec), func() {
						if w.rnd(2) == 0 {
							apply()
						}
					})
					answer(witnessTimeout, unknown)
					return
				}
				answer(w.between(ms, 500*ms), pair.Swapped{Op: a.Op, Outcome: pair.SwapFailed, Err: "the witness does not answer"})
			case !w.arb.isExact && w.chance(12):
				switch w.rnd(3) {
				case 0: // the answer is lost
					apply()
				case 1: // the write is late
					w.after(w.between(ms, 2*witnessTimeout), func() { apply() })
				}
				answer(w.between(100*ms, witnessTimeout), unknown)
			case apply():
				answer(w.between(100*us, 4*ms), pair.Swapped{Op: a.Op, Outcome: pair.SwapWon, Record: a.Next})
			default:
				answer(w.between(100*us, 4*ms), pair.Swapped{Op: a.Op, Outcome: pair.SwapLost, Record: *rec})
			}
		})
	})
}
