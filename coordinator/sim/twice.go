package sim

import (
	"encoding/json"
	"slices"
	"strings"

	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/coordinator/witness"
	"colod/netfilter"
)

// This file checks when two hosts may serve clients at once. It applies to simulation runs with
// Options.SetBack, which restore hosts and the witness from backups, and switch replaced machines
// on again. Two primaries are allowed only where no host could know of the other primary: see "What
// is impossible to tell" in docs/dev/arbitration.md. Even then, one of them must end within
// noticeTime.
//
// There are two such cases: a system backup of a host runs beside that host, or the witness was
// restored between the two primaries' records. A namesake is a second machine with the name of a
// host. An epoch is here a period in the history of a disk.

// noticeTime is how long two primaries may take to notice each other through the ownership record.
const noticeTime = 25 * sec

// noteRecord remembers that the witness has replaced one record by another.
func (p *past) noteRecord(prev, next witness.Record) {
	if p.before == nil {
		p.before = map[witness.Record]witness.Record{}
	}
	p.before[next] = prev
}

// follows reports whether the witness came to the ownership record r by way of old. A restore makes
// the records branch: if the witness goes back from generation 5 to 3, the next record follows from
// 3, but not from 5.
func (p *past) follows(r, old witness.Record) bool {
	for r.Generation > old.Generation {
		r = p.before[r]
	}
	return r == old
}

// noteCopy notes whether the namesake was made from a system backup of the host whose name it has.
// Both then have the same installation, which is the ID that colod makes for a machine. The
// namesake may then serve clients against the ownership record, so doubtful turns off the checks of
// check.go that forbid this.
func (w *world) noteCopy() {
	n := w.hosts[len(w.hosts)-1]
	if n.namesake && n.image.installation != "" && n.image.installation == w.byName(n.name).image.installation {
		n.isCopy, w.past.doubtful = true, true
	}
}

// fitsRecord reports whether the record by which a namesake has started the VM lists the epoch of
// the namesake's disks. Otherwise the namesake could have read there that its disks are outdated.
func (n *host) fitsRecord() bool {
	var listed identity.History
	// The record's reason ends with the history of the disks, as JSON.
	_, mark, _ := strings.Cut(n.found.Reason, " #identity")
	return json.Unmarshal([]byte(mark), &listed) == nil && slices.Contains(listed.Epochs, n.bootEpoch)
}

// checkOnePrimary judges every two hosts whose copies can both answer clients.
func (w *world) checkOnePrimary() {
	w.noteCopy()
	var serving []*host
	for _, n := range w.hosts {
		// A copy can answer if the kernel carries its frames, if it is unprotected, or if it is a
		// primary that does not wait for the outcome of its claim.
		if v := n.qemu; v != nil && v.alive && (n.mode == netfilter.Pass || n.role() == "solo" || n.role() == "primary" && n.m.State() != pair.Claiming) {
			serving = append(serving, n)
		}
	}
	p, since := &w.past, w.past.twice
	p.twice = nil
	for i, x := range serving {
		for _, y := range serving[i+1:] {
			if x.qemu.g.incarnation == y.qemu.g.incarnation && (x.armed() || y.armed()) {
				continue // a takeover: the old primary can release nothing new
			}
			qemus := [2]*qemu{x.qemu, y.qemu}
			began, known := since[qemus]
			if !known {
				began = w.now
				w.judgeTwoPrimaries(x, y)
			}
			if w.now-began > noticeTime {
				w.fail("twice", "two primaries do not find each other out: %s", w.states())
			}
			if p.twice == nil {
				p.twice = map[[2]*qemu]int64{}
			}
			p.twice[qemus] = began
		}
	}
}

// judgeTwoPrimaries is called when x and y begin to serve clients side by side. Only y can be a
// namesake, which reaches no other host.
func (w *world) judgeTwoPrimaries(x, y *host) {
	p := &w.past
	rx, ry := x.m.Record(), y.m.Record()
	switch {
	// Allowed: nothing tells the backup from its original.
	case y.namesake && y.isCopy && y.fitsRecord():
		w.stats.TwiceByCopy++
	// If one record follows from the other, the witness could have told the older primary.
	case y.namesake && p.follows(rx, ry) || y.namesake && p.follows(ry, rx):
		w.fail("namesake", "a machine that was replaced, or is outdated, runs the guest too: %s", w.states())
	case p.follows(rx, ry) || p.follows(ry, rx):
		w.fail("twice", "two primaries, and no restored witness is between their records: %s", w.states())
	case x.reachable(y):
		w.fail("twice", "two primaries that could have asked each other: %s", w.states())
	// Allowed: the witness was restored, and the hosts cannot reach each other.
	default:
		w.stats.TwiceByWitness++
	}
}
