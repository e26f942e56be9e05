package sim

import (
	"colod/coordinator/pair"
	"colod/internal/site/identity"
)

// image is a node's copy of the guest's disk, with what the node has noted on its own disk. All of it outlives the host.
//
// What the guest has saved is a number, which grows with each answer that clients get: they take for saved what an answer says.
type image struct {
	has        uint64 // newest answer whose data it holds
	over       uint64 // the same with the overlays of a copy that was freed from its peer: the next start here writes them into the image
	strange    bool   // it is new
	wiped      bool   // ... and so is what colod had noted
	unfinished bool   // copy
	behind     bool   // the node has noted that the guest goes on without it
	session    string // whose copy it is

	agreed  uint64 // newest answer on which the guest here has agreed as a secondary
	unnamed bool   // it is a copy, and this node has not learned that the record names it
	torn    bool   // it is from a backup that was taken while a VM had it

	notes
}

// notes are what colod keeps beside an image.
type notes struct {
	installation string // "" until colod has made one
	history      identity.History
	unsaved      bool   // a newer history is on its way to the disk
	heir         uint64 // of the last pair.Inherit
	noting       int64  // when the last note will be on the disk
}

// newest is the last answer whose data a guest finds that is started from it.
func (i *image) newest() uint64 { return max(i.has, i.over) }

// whole reports whether it holds all up to that answer.
func (i *image) whole(answer uint64) bool {
	return i.newest() == answer && !i.strange && !i.unfinished
}

// replicaLag is the most that is between a write of the primary's guest and the answer that tells of it, ns.
const replicaLag = 100 * ms

// saved: an answer leaves n, so clients take for saved what came before it. If the other guest agreed, both images have that: the write was
// complete only then, unless the connection of the disks had been cut by that time.
func (w *world) saved(n *node, alone bool) {
	if w.forced || !alone && w.arb.rec.Speaker != n.name { // what a former speaker says late, both guests had said: clients have it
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
		case o.image.session != s.name || o.image.unfinished:
		case !n.cutLong(s.name, alone) && !o.cutLong(s.name, alone):
			o.image.has = w.answer
		case !alone && o.m.State() != pair.Fenced:
			o.image.over = w.answer // the guest there has agreed, so it had written the same
		}
	}
}

// cutLong reports whether the node has cut the session's connections, so long ago that what leaves now was written later.
func (n *node) cutLong(session string, alone bool) bool {
	return n.cutSession == session && (alone || n.w.now-n.cutAt > replicaLag)
}

// tellImage is what the driver says of the disk before each record that is read.
func (n *node) tellImage() {
	if v := n.vm; v != nil && v.alive {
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

// inherit keeps a note, which takes a while to be safe. One that fails may be on the disk all the same.
func (n *node) inherit(a pair.Inherit) {
	w := n.w
	n.image.noting = max(n.image.noting, w.now) + w.rng.Int64N(20*ms)
	n.colod(n.image.noting-w.now, func() {
		bad := w.chance(20)
		if !bad || w.rnd(2) == 0 {
			n.image.heir, n.image.unnamed = a.Generation, n.image.unnamed && a.Generation == 0
		}
		n.step(pair.Noted{Op: a.Op, Err: errIf(bad)})
	})
}

// begun: a guest is started from the image here.
func (w *world) begun(n *node, chosen bool) {
	i := &n.image
	if w.opt.SetBack {
		w.past.noteStart(n)
		*i = image{has: i.newest(), notes: i.notes}
		return
	}
	for _, o := range w.nodes {
		if o.keeps() && w.alone != n && n.peers[o.i].up {
			w.fail("guest lost", "%s starts the guest from a disk, and %s still has it", n.name, o.name)
		}
	}
	switch {
	case w.forced:
	case chosen:
		w.answer = i.newest()
	case !i.whole(w.answer):
		w.fail("data lost", "%s starts the guest from a disk with %d of %d answers, by itself: %+v", n.name, i.newest(), w.answer, *i)
	}
	*i = image{has: w.answer, notes: i.notes}
}

// copying and copied are the beginning and the end of a copy of the disk here to another node's.
func (n *node) copying(o *node, session string) {
	n.w.checkOverwrite(o)
	o.image.unnamed, o.image.torn = true, false
	o.image.unfinished, o.image.strange, o.image.session, o.image.over = true, false, session, 0
	n.cutSession, o.cutSession = "", "" // an earlier try may have had this name
}

func (n *node) copied(o *node) {
	o.image.unfinished, o.image.behind, o.image.has = false, false, n.image.has
	o.image.agreed = n.image.has
}

// leftBehind notes that the record names other nodes.
func (n *node) leftBehind(to pair.State) {
	if to == pair.Fenced { // its VM ends, with what only that had written
		n.image.over = 0
	}
	switch to {
	case pair.Standby, pair.Stopped, pair.Fenced, pair.Idle:
		if r := n.m.Record(); r.Exists() && r.Speaker != n.name && r.Standby != n.name && !(to == pair.Idle && n.m.HasVM()) && !n.identity.HasLastState() {
			n.image.behind = true
		}
	}
}

// exchange puts a new disk into a host that is off, in place of the guest's, or of all.
func (n *node) exchange(all bool) {
	n.image = image{strange: true, wiped: all, notes: n.image.notes}
	if all {
		n.image.notes = notes{}
	}
}

// powerCut takes the power of all hosts, within some time, and gives it back to them in any order, and perhaps not to all before peace. Some
// have a new disk then.
func (w *world) powerCut() {
	w.stats.Faults++
	w.logf("FAULT: all hosts lose power")
	gap := []int64{0, ms, 300 * ms, 3 * sec}[w.rnd(4)]
	if w.rnd(4) == 0 {
		w.arb.down = w.now + w.between(0, 20*sec)
	}
	for _, n := range w.nodes {
		w.after(w.between(0, gap), n.crash)
	}
	w.run(w.now+gap+ms, nil)
	left := 0 // disks with all that clients were told
	for _, n := range w.nodes {
		if n.powered { // the fence of another node has switched it on again
			n.crash()
		}
		if n.image.whole(w.answer) {
			left++
		}
	}
	for _, n := range w.nodes {
		last := n.image.whole(w.answer)
		if w.rnd(3) == 0 && (!last || left > 1) {
			if last {
				left--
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

// decide is an operator's decision to start the guest although nobody is sure to have its last state: on the node that has the newest.
func (w *world) decide() {
	var best *node
	if w.loose() != nil {
		return
	}
	for _, n := range w.nodes {
		if !n.up || n.exited || n.m.State() != pair.Standby && n.m.State() != pair.Idle {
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
