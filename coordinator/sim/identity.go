package sim

import (
	"fmt"

	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
)

// This file connects the real identity.Tracker with the simulated disks. An installation is the ID
// that tells a machine from another one with the same name. A history lists the periods in which a
// host's disk was written. Two histories have parted if each has writes that the other lacks.
// n.image is the simulated disk with the notes that colod keeps beside it (image.go).
// Options.SetBack restores hosts from backups, and a mutation is a deliberate fault (mutation.go).

// newestNote returns the saved note about the newest ownership record, as a starting colod finds
// it.
func (n *host) newestNote() pair.Newest {
	switch {
	case n.restored != nil:
		return *n.restored
	case n.m == nil || n.image.wiped:
		return pair.Newest{}
	}
	return pair.Newest{Record: n.m.Record(), Witness: n.asked, Named: n.m.Record().Exists() && n.naming == n.m.Record()}
}

// openIdentity loads what a starting colod knows of its installation and its disk.
func (n *host) openIdentity() *identity.Tracker {
	i := &n.image
	if i.installation == "" && n.w.opt.Mutation != NamesOnly {
		i.installation = fmt.Sprintf("%d-%d", n.i, n.boots)
	}
	n.identity = identity.New(identity.Options{
		VM: "g", Self: identity.Machine{Name: n.name, Installation: i.installation},
		Run: uint64(n.i+1)<<32 | n.boots, HasDisks: true, Saved: i.history,
	})
	n.queued = n.identity.Report()
	return n.identity
}

// saveHistory writes a changed history to the disk, in one queue with the other notes.
func (n *host) saveHistory() {
	r, i := n.identity.Report(), &n.image
	// The winner of a takeover has given the VM back, and this disk has all that clients have seen.
	if n.identity.TakesYield() && i.behind {
		i.behind = false
		n.w.stats.Yielded++
	}
	if r == n.queued {
		return
	}
	n.queued, i.unsaved = r, true
	i.noting = max(i.noting, n.w.now) + 5*ms
	n.colod(i.noting-n.w.now, func() {
		i.history, i.unsaved = r.History, r != n.queued
		n.identity.NoteSaved(r)
	})
}

// checkNotParted checks that failures and power cuts alone never make histories part.
func (n *host) checkNotParted() {
	w := n.w
	// Force, a restore, a mutation or a second witness may make histories part.
	if w.overruled || w.opt.SetBack || w.opt.Mutation != None || w.arb.stray.Exists() {
		return
	}
	if why := n.identity.ExplainParted(); why != "" {
		w.fail("parted", "%s, although nothing was forced or set back: %s", n.name, why)
	}
}

// chooseRunning lets an operator choose the disk on which the VM runs, after a forced operation has
// made histories part.
func (w *world) chooseRunning() {
	for _, n := range w.hosts {
		if n.awake() && n.m.State() == pair.Unprotected && n.identity.NeedsChoice() {
			n.checkNotParted()
			w.stats.Parted++
			w.ask(n, pair.Ask{ID: 94, Op: identity.OpChoose, Target: n.name})
		}
	}
}
