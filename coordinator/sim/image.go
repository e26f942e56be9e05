package sim

import (
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
)

// image is a host's copy of the VM's disk, with the notes that colod keeps about it. All of it
// survives a power cut.
//
// The content is modeled as one number, which grows with each answer that clients get. Clients
// assume that the data of an answer is saved. w.answer is the newest answer, so a VM that boots
// from an image with a lower number has lost data.
//
// A secondary's own writes go to overlays, and not into its image. w.forced says that an operator
// has forced a takeover without the ownership record, after which the check for lost data is off.
// w.opt.SetBack marks the runs that restore hosts from backups, and setback.go has their checks.
type image struct {
	has uint64 // newest answer whose data it holds
	// over is like has, but includes the overlays of a secondary that was freed from its primary.
	// The next start on this host writes them into the image.
	over       uint64
	strange    bool   // the disk is new and empty
	wiped      bool   // colod's notes are lost too
	unfinished bool   // a copy into it has begun, and is not complete
	behind     bool   // the host has noted that the VM continues without it
	session    string // the session that copied it

	agreed  uint64 // newest answer that this host's secondary has sent too
	unnamed bool   // it is a copy, and this host has not learned that the record names it
	torn    bool   // it is from a backup that was taken while QEMU had it open

	notes
}

// notes are what colod keeps beside an image.
type notes struct {
	installation string // "" until colod has made one
	history      identity.History
	unsaved      bool   // a newer history is on its way to the disk
	heir         uint64 // generation for which the image is noted as current; 0: none
	noting       int64  // when the last note will be on the disk
}

// newest returns the last answer whose data a VM finds if it starts from this image.
func (i *image) newest() uint64 { return max(i.has, i.over) }

// holdsAllUpTo reports whether the image has all data up to the given answer.
func (i *image) holdsAllUpTo(answer uint64) bool {
	return i.newest() == answer && !i.strange && !i.unfinished
}

// replicaLag is the longest time between a write of the primary and the answer that confirms it, in
// ns.
const replicaLag = 100 * ms

// saved registers that an answer leaves n, so that clients assume that all earlier writes are
// saved. If the secondary sent the same answer, both images have those writes, because a write
// completes only when both have it. The exception is a connection of the disks that had been cut by
// then. alone says that the answer leaves without comparison.
func (w *world) saved(n *host, alone bool) {
	// What a former primary releases late, both copies had sent, so clients have it already.
	if w.forced || !alone && w.arb.rec.Primary != n.name {
		return
	}
	w.answer++
	w.past.noteWrite(n.image.has)
	n.image.has = w.answer
	if s := n.sess; s != nil && s.with != nil {
		o := s.with
		if !alone && o.image.session == s.name {
			o.image.agreed = w.answer
		}
		switch {
		case o.image.session != s.name || o.image.unfinished: // o's image is no whole copy
		case !n.cutLong(s.name, alone) && !o.cutLong(s.name, alone): // still replicated
			o.image.has = w.answer
		case !alone && o.m.State() != pair.Fenced:
			o.image.over = w.answer // the secondary has agreed, so it had written the same
		}
	}
}

// cutLong reports whether the host cut the session's connections so long ago that output which
// leaves now confirms writes from after the cut. The other host's image lacks those writes. Output
// that leaves without comparison (alone) always counts as that late.
func (n *host) cutLong(session string, alone bool) bool {
	return n.cutSession == session && (alone || n.w.now-n.cutAt > replicaLag)
}

// tellImage reports the image's state to the pair machine, as the driver does before each ownership
// record that it has read.
func (n *host) tellImage() {
	if v := n.qemu; v != nil && v.alive {
		return
	}
	var ev pair.Images
	switch i := &n.image; {
	case i.strange:
		ev = pair.Images{Lost: "it is empty"}
	case i.unfinished:
		ev = pair.Images{Lost: "an unfinished copy", Useless: true}
	case i.behind:
		ev = pair.Images{Lost: "older than another node's"}
	}
	n.step(ev)
}

// inherit saves the note that this host's image is current for a generation of the ownership record
// (see pair.Inherit), which takes a while. A write that reports a failure may still have reached
// the disk.
func (n *host) inherit(a pair.Inherit) {
	w := n.w
	n.image.noting = max(n.image.noting, w.now) + w.rng.Int64N(20*ms)
	n.colod(n.image.noting-w.now, func() {
		bad := w.chance(20)
		// A note with a generation also shows that the record names this host, which ends unnamed.
		// The generation 0 deletes the note.
		if !bad || w.rnd(2) == 0 {
			n.image.heir, n.image.unnamed = a.Generation, n.image.unnamed && a.Generation == 0
		}
		n.step(pair.Noted{Op: a.Op, Err: errIf(bad)})
	})
}

// begun checks and registers that the VM boots from the image of n. chosen says that a person has
// chosen that image.
func (w *world) begun(n *host, chosen bool) {
	i := &n.image
	if w.opt.SetBack {
		w.past.noteStart(n)
		*i = image{has: i.newest(), notes: i.notes}
		return
	}
	for _, o := range w.hosts {
		// o has handed the VM over, and still has its QEMU. n must not boot the VM while it can
		// reach o, unless n has served clients since.
		if o.keeps() && w.alone != n && n.peers[o.i].up {
			w.fail("guest lost", "%s starts the guest from a disk, and %s still has it", n.name, o.name)
		}
	}
	switch {
	case w.forced:
	case chosen:
		w.answer = i.newest()
	case !i.holdsAllUpTo(w.answer):
		w.fail("data lost", "%s starts the guest from a disk with %d of %d answers, by itself: %+v", n.name, i.newest(), w.answer, *i)
	}
	*i = image{has: w.answer, notes: i.notes}
}

// copying and copied are the beginning and the end of a copy from this host's disk to that of o.
func (n *host) copying(o *host, session string) {
	n.w.checkOverwrite(o)
	o.image.unnamed, o.image.torn = true, false
	o.image.unfinished, o.image.strange, o.image.session, o.image.over = true, false, session, 0
	n.cutSession, o.cutSession = "", "" // an earlier try may have had this name
}

func (n *host) copied(o *host) {
	o.image.unfinished, o.image.behind, o.image.has = false, false, n.image.has
	o.image.agreed = n.image.has
}

// leftBehind marks the image as behind if the ownership record names only other hosts.
func (n *host) leftBehind(to pair.State) {
	if to == pair.Fenced { // its QEMU ends, and what only that QEMU had written is lost
		n.image.over = 0
	}
	switch to {
	case pair.Ready, pair.Stopped, pair.Fenced, pair.Idle:
		// There are two exceptions: an idle host that still has the VM's QEMU, and an image that
		// had all confirmed writes when the VM was shut down.
		if r := n.m.Record(); r.Exists() && r.Primary != n.name && r.Secondary != n.name && !(to == pair.Idle && n.m.HasQEMU()) && !n.identity.HasLastState() {
			n.image.behind = true
		}
	}
}

// exchange puts a new disk into a host that is off. It replaces the VM's disk, and with all also
// the disk that has colod's notes.
func (n *host) exchange(all bool) {
	n.image = image{strange: true, wiped: all, notes: n.image.notes}
	if all {
		n.image.notes = notes{}
	}
}

// powerCut cuts the power of all hosts within a short time, and restores it in any order. Some
// hosts may stay off until world.peace ends all faults, and some get a new disk.
func (w *world) powerCut() {
	w.stats.Faults++
	w.logf("FAULT: all hosts lose power")
	gap := []int64{0, ms, 300 * ms, 3 * sec}[w.rnd(4)]
	if w.rnd(4) == 0 {
		w.arb.down = w.now + w.between(0, 20*sec)
	}
	for _, n := range w.hosts {
		w.after(w.between(0, gap), n.crash)
	}
	w.run(w.now+gap+ms, nil)
	currentDisks := 0 // disks with all writes that clients saw confirmed
	for _, n := range w.hosts {
		if n.powered { // another host's fencing has switched it on again
			n.crash()
		}
		if n.image.holdsAllUpTo(w.answer) {
			currentDisks++
		}
	}
	for _, n := range w.hosts {
		isCurrent := n.image.holdsAllUpTo(w.answer)
		// The last disk with all confirmed writes is never replaced.
		if w.rnd(3) == 0 && (!isCurrent || currentDisks > 1) {
			if isCurrent {
				currentDisks--
			}
			n.exchange(w.rnd(2) == 0)
			w.logf("%s has a new disk", n.name)
		}
		if w.rnd(4) != 0 {
			w.after(w.between(0, 20*sec), n.boot)
		}
	}
	w.run(w.now+w.between(0, 40*sec), nil)
}

// decide lets an operator force a start when no host is sure to have the VM's last state. The
// operator chooses the host with the newest image.
func (w *world) decide() {
	var best *host
	if w.loose() != nil { // the VM still runs on a host, without colod
		return
	}
	for _, n := range w.hosts {
		if !n.up || n.exited || n.m.State() != pair.Ready && n.m.State() != pair.Idle {
			return // something is under way
		}
		if i := &n.image; !i.strange && !i.unfinished && (best == nil || i.newest() > best.image.newest()) {
			best = n
		}
	}
	if best == nil {
		return
	}
	if best.image.newest() != w.answer {
		w.fail("data lost", "no disk has the last state any more: %s has %d of %d", best.name, best.image.newest(), w.answer)
		return
	}
	w.stats.Decided++
	w.ask(best, pair.Ask{ID: 96, Op: pair.OpStart, Force: true})
}
