package sim

import (
	"slices"
	"strings"

	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/coordinator/witness"
)

// This file has the stories of Options.SetBack, in which an administrator restores hosts and the
// witness from backups, and replaces hosts.
//
// An answer is a number that stands for a disk's content (see image.go). An epoch is here a period
// in the history of a disk, not the time between checkpoints. A namesake is a second machine with
// the name of a host: the machine that the host has replaced, or a restored backup of the host.

// past is the extra state of the stories of Options.SetBack. Their answers form a tree, because the
// VM can start from an older disk.
type past struct {
	parent  []uint64         // parent[a-1] is the answer that the disk had before answer a
	records []witness.Record // the witness's backups, in the same order as each host's
	backups [maxHosts][]backup
	retired [maxHosts]*backup // the last machine that was replaced
	kept    []uint64          // the newest answer of each image that was kept because of a doubt
	// epochs of backups, taken while QEMU ran, from which the VM was started
	torn []identity.Epoch

	// doubtful is set once the witness was restored, or a copy of a host was switched on beside
	// that host. A host may then serve clients against the ownership record. Only checkOnePrimary
	// decides whether two hosts may do so at once.
	doubtful bool
	before   map[witness.Record]witness.Record // the record that each one has replaced
	twice    map[[2]*qemu]int64                // since when two QEMUs are both primaries
	decided  bool                              // a person has chosen, or forced
	peaceAt  int64                             // when the administrator stopped meddling
}

// backup is all that is on the disks of a host.
type backup struct {
	image  image
	newest pair.Newest
}

func (p *past) noteWrite(parent uint64) { p.parent = append(p.parent, parent) }

// descends reports whether a disk whose newest answer is has also holds the answer old.
func (p *past) descends(has, old uint64) bool {
	for has > old {
		has = p.parent[has-1]
	}
	return has == old
}

// noteStart is called when the VM boots from the image of n. A backup that was taken while QEMU ran
// is "torn": it is from the middle of an epoch. Another host may have later writes of the same
// epoch, and the histories cannot show that. The real colod (package storage) doubts an image that
// is not as QEMU left it, and the other hosts then keep their images under another name. The
// simulation has no such files. It notes the epochs of the torn image instead, and checkOverwrite
// counts a disk whose newest epoch is one of them as kept.
func (p *past) noteStart(n *host) {
	if n.image.torn {
		p.torn = append(p.torn, n.image.history.Epochs...)
	}
}

// lastAgreed is the newest answer in the image of a secondary that takes over.
func (n *host) lastAgreed() uint64 {
	if n.w.opt.SetBack {
		return max(n.image.agreed, n.image.has)
	}
	return n.w.answer
}

// checkOverwrite checks, before a copy overwrites the disk of o, that another disk has all of its
// writes that clients saw confirmed.
func (w *world) checkOverwrite(o *host) {
	p, i := &w.past, &o.image
	// Four kinds of image may be overwritten without a check. A strange image is new and empty, and
	// an unfinished one is half of a copy. An unnamed image is a copy whose host has not learned
	// that the ownership record names it as the secondary. An unsaved image has a newest epoch that
	// is not in the saved history yet, so a power cut makes its host forget that epoch.
	isExpendable := i.strange || i.unfinished || i.unnamed || i.unsaved
	if !w.opt.SetBack || p.decided || isExpendable {
		return
	}
	others := slices.Clone(p.kept)
	for _, n := range w.hosts {
		if n != o && !n.image.strange && !n.image.unfinished {
			others = append(others, n.image.newest())
		}
	}
	switch {
	// Another disk has all that this one has.
	case slices.ContainsFunc(others, func(has uint64) bool { return p.descends(has, i.has) }):
	// The real host would keep its image under another name: see noteStart.
	case slices.Contains(p.torn, i.history.Head()):
		w.stats.Kept++
		p.kept = append(p.kept, i.has)
	default:
		w.fail("overwritten", "the disk of %s is the only one with answer %d, and is overwritten: %s", o.name, i.has, w.states())
	}
}

func (n *host) takeBackup() backup {
	b := backup{n.image, n.newestNote()}
	b.image.torn = b.image.torn || n.qemu != nil && n.qemu.alive
	return b
}

func (n *host) restore(b backup) {
	n.crash()
	n.image, n.restored = b.image, &b.newest
}

// tellSetBack runs a story in which an administrator backs up, restores and replaces hosts and the
// witness.
func (w *world) tellSetBack() {
	w.plan.fencing = 0
	w.run(w.between(2*sec, 4*sec), nil)
	for range 6 + w.rnd(14) {
		w.stats.Faults++
		w.meddle(w.hosts[w.rnd(w.plan.hosts)])
		w.run(w.now+w.between(0, []int64{200 * ms, 3 * sec, 12 * sec}[w.rnd(3)]), nil)
	}
	w.run(w.now+w.between(0, 40*sec), nil)
	if w.hosts[len(w.hosts)-1].namesake {
		w.switchNamesakeOff()
		w.run(w.now+noticeTime/2, nil) // the next read of the record finds its last write
	}
	w.past.peaceAt = w.now
	w.peace()
}

// meddle does one thing to a host, or to the witness.
func (w *world) meddle(n *host) {
	p := &w.past
	kinds := []string{
		"back up", "back up", "host off", "host off", "host on", "host on", "host on", "all off", "restart", "switchover",
		"restore witness", "restore host", "restore host and witness", "replace", "old one instead", "old one beside", "copy beside",
	}
	kind := kinds[w.rnd(len(kinds)-w.rnd(2))]
	w.logf("ADMINISTRATOR: %s, %s", kind, n.name)
	switch backups := p.backups[n.i]; kind {
	case "back up":
		p.records = append(p.records, w.arb.rec)
		for _, o := range w.hosts[:w.plan.hosts] {
			p.backups[o.i] = append(p.backups[o.i], o.takeBackup())
		}
	case "host off":
		n.crash()
	case "host on":
		n.boot()
	case "all off":
		for _, o := range w.hosts {
			o.crash()
		}
		w.after(sec, n.boot)
	case "restart":
		w.ask(n, pair.Ask{ID: 1, Op: pair.OpStop})
		w.after(w.between(sec, 4*sec), func() { w.ask(w.hosts[w.rnd(w.plan.hosts)], pair.Ask{ID: 2, Op: pair.OpStart}) })
	case "switchover":
		w.ask(n, pair.Ask{ID: 1, Op: pair.OpSwitchover})
	case "restore witness":
		if len(p.records) > 0 {
			w.arb.rec, p.doubtful = p.records[w.rnd(len(p.records))], true
		}
	case "restore host":
		if len(backups) > 0 {
			n.restore(backups[w.rnd(len(backups))])
			w.after(w.between(sec, 10*sec), n.boot)
		}
	case "restore host and witness":
		if len(backups) > 0 {
			i := w.rnd(len(backups))
			n.restore(backups[i])
			w.arb.rec, p.doubtful = p.records[i], true
			w.after(w.between(sec, 10*sec), n.boot)
		}
	case "replace":
		n.crash()
		old := n.takeBackup()
		p.retired[n.i] = &old
		n.restore(backup{image: image{strange: true}})
		w.after(w.between(sec, 10*sec), n.boot)
	case "old one instead": // the replaced machine takes the place of its successor
		if old := p.retired[n.i]; old != nil {
			n.crash()
			now := n.takeBackup()
			n.restore(*old)
			p.retired[n.i] = &now
			w.after(sec, n.boot)
		}
	case "old one beside": // the replaced machine runs as a namesake
		if old := p.retired[n.i]; old != nil {
			p.retired[n.i] = nil
			w.switchNamesakeOn(n, *old)
		}
	case "copy beside": // a backup of the host runs as a namesake
		if len(backups) > 0 {
			w.switchNamesakeOn(n, backups[w.rnd(len(backups))])
		}
	}
}

// switchNamesakeOn boots a second machine with the name of the host of, from the backup b. There is
// at most one namesake, and it is the last of w.hosts.
func (w *world) switchNamesakeOn(of *host, b backup) {
	w.switchNamesakeOff()
	w.stats.Namesakes++
	n := &host{w: w, i: maxHosts - 1, name: of.name, namesake: true, rate: 1024, told: slices.Clone(of.told), boots: w.stats.Namesakes << 16}
	w.hosts = append(w.hosts, n)
	n.bootEpoch = b.image.history.Head()
	n.restore(b)
	n.boot()
}

func (w *world) switchNamesakeOff() {
	if n := w.hosts[len(w.hosts)-1]; n.namesake {
		n.crash()
		w.hosts = w.hosts[:w.plan.hosts]
	}
}

// sortOut is an operator who follows the advice of colod's messages, once colod has had time to
// recover automatically.
func (w *world) sortOut() {
	if w.now < w.past.peaceAt+20*sec {
		return
	}
	n := w.hosts[w.rnd(len(w.hosts))]
	anyHasQEMU := slices.ContainsFunc(w.hosts, func(o *host) bool { return o.m.HasQEMU() })
	recordsDiffer := slices.ContainsFunc(w.hosts, func(o *host) bool { return o.m.Record() != w.arb.rec })
	switch {
	case !n.awake():
	// A machine that was replaced joins again as a new installation.
	case n.identity.IsReplaced() && !n.m.HasQEMU():
		n.die()
		n.image.installation = ""
		n.start()
	// The histories have parted, and the operator chooses this host's disk.
	case n.identity.NeedsChoice() && w.rnd(4) != 0:
		w.stats.Parted++
		w.past.decided = true
		w.ask(w.hosts[w.rnd(len(w.hosts))], pair.Ask{ID: 1, Op: identity.OpChoose, Target: n.name})
	// A third host knows another record of this generation. A switchover writes a newer one.
	case n.m.State() == pair.Protected && recordsDiffer && w.rnd(2) == 0:
		w.ask(n, pair.Ask{ID: 1, Op: pair.OpSwitchover})
	// A QEMU waits for a decision: it was handed over in vain, or colod advises force, or it is a
	// primary whose record is in doubt.
	case n.m.HasQEMU() && (n.keeps() || strings.Contains(n.m.Reason(), "--force") || n.m.Role() == pair.Primary && recordsDiffer):
		w.past.decided = true
		w.ask(n, pair.Ask{ID: 1, Op: pair.OpForce})
	// The operator deletes an unfinished copy.
	case !anyHasQEMU && n.image.unfinished:
		n.image.unfinished, n.image.strange = false, true
	// A start from this disk loses nothing, and needs no force.
	case !anyHasQEMU && n.m.State() == pair.Stopped && n.m.Loses() == "":
		w.ask(n, pair.Ask{ID: 1, Op: pair.OpStart})
	case !anyHasQEMU:
		w.stats.Decided++
		w.past.decided = true
		w.ask(n, pair.Ask{ID: 1, Op: []pair.Op{pair.OpStart, pair.OpForce}[w.rnd(2)], Force: true})
	}
}
