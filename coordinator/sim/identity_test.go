package sim

import (
	"strings"
	"testing"

	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
)

// guideSetBack begins a story in which the answers are a tree, with a protected VM.
func (w *world) guideSetBack(hosts int) (primary, secondary *host) {
	w.opt.SetBack, w.plan.hosts, w.plan.fencing = true, hosts, 0
	w.protect()
	return w.pair()
}

// await lets time pass until the condition holds.
func (w *world) await(what string, holds func() bool) {
	if !w.run(w.now+120*sec, holds) {
		w.fail("progress", "%s did not come: %s", what, w.states())
	}
}

// serves waits until a client has got an answer that n has saved.
func (w *world) serves(n *host) {
	before := w.answer
	w.await("an answer of "+n.name, func() bool { return w.answer > before && n.image.has == w.answer && n.m.Role() == pair.Primary })
}

// carryOut asks for something, and fails unless it is done.
func (w *world) carryOut(n *host, a pair.Ask) {
	a.ID = 50
	delete(n.answers, a.ID)
	w.ask(n, a)
	w.await("the answer to "+string(a.Op), func() bool { _, ok := n.answers[a.ID]; return ok })
	if why := n.answers[a.ID]; why != "" {
		w.fail("refused", "%s on %s: %s", a.Op, n.name, why)
	}
}

// TestRestoredWitness: the host that ran the VM unprotected returns after the other host has
// started it from older disks, by a record from a backup. Both disks stay until one command
// chooses.
func TestRestoredWitness(t *testing.T) {
	kinds := []string{"old disks", "new disks", "old disks, third host", "new disks, third host", "old disks, no restart", "new disks, no restart"}
	eachKind(t, kinds, func(w *world, kind string) {
		hosts := 2
		if strings.Contains(kind, "third") {
			hosts = 3
		}
		a, b := w.guideSetBack(hosts)
		record := w.arb.rec
		for _, n := range w.hosts {
			if n != b {
				n.crash()
			}
		}
		w.await("the takeover", func() bool { return b.m.State() == pair.Unprotected && !b.image.unsaved })
		w.serves(b)
		b.crash()
		w.arb.rec, w.past.doubtful = record, true
		for _, n := range w.hosts {
			if n != b {
				n.boot()
			}
		}
		w.serves(a)
		if hosts == 3 {
			w.await("protection by the third host", func() bool { return a.m.State() == pair.Protected })
		} else if !strings.Contains(kind, "no restart") {
			w.carryOut(a, pair.Ask{Op: pair.OpStop})
			w.carryOut(a, pair.Ask{Op: pair.OpStart})
		}
		older, newer := a.image.has, b.image.has
		b.boot()
		w.run(w.now+60*sec, nil)
		if !w.past.descends(a.image.has, older) || !w.past.descends(b.image.has, newer) || a.identity.ExplainParted() == "" || b.identity.ExplainParted() == "" {
			w.fail("parted", "the disks are not both kept and reported: %s", w.states())
		}

		chosen, has := a, older
		if strings.HasPrefix(kind, "new") {
			chosen, has = b, newer
		}
		w.past.decided = true
		w.carryOut(w.anyHost(), pair.Ask{Op: identity.OpChoose, Target: chosen.name})
		w.run(w.now+sec, nil)
		w.protected(kind, 60*sec)
		primary, secondary := w.pair()
		if primary != chosen || !w.past.descends(secondary.image.has, has) {
			w.fail("parted", "the guest does not continue with the disks of %s: %s", chosen.name, w.states())
		}
		for _, n := range w.hosts {
			if why := n.identity.ExplainParted(); why != "" {
				w.fail("parted", "%s after the choice: %s", n.name, why)
			}
		}
	})
}

// TestNamesake: a second machine with the primary's name starts nothing, or is soon put right. The
// VM that runs is never ended for it.
func TestNamesake(t *testing.T) {
	eachKind(t, []string{"replaced", "replaced, and alone", "older copy", "copy"}, func(w *world, kind string) {
		a, b := w.guideSetBack(2)
		old := b.takeBackup()
		if strings.HasPrefix(kind, "replaced") {
			b.restore(backup{image: image{strange: true}})
			b.boot()
			w.run(w.now+5*sec, nil)
			w.protected("the replacement", 60*sec)
		}
		w.carryOut(a, pair.Ask{Op: pair.OpSwitchover})
		w.protected("the switchover", 60*sec)
		switch kind {
		case "replaced, and alone":
			a.crash()
			w.await("the loss of a", func() bool { return b.m.State() == pair.Unprotected })
		case "copy":
			w.run(w.now+sec, nil)
			old = b.takeBackup()
		}
		qemu, starts := b.qemu, w.incarnation
		w.switchNamesakeOn(b, old)
		twin := w.hosts[2]
		w.run(w.now+90*sec, nil)
		if b.qemu != qemu || !qemu.alive || twin.m.HasQEMU() || kind != "copy" && w.incarnation != starts {
			w.fail("namesake", "the other machine has disturbed the guest: %s", w.states())
		}
		if strings.HasPrefix(kind, "replaced") {
			w.ask(twin, pair.Ask{ID: 1, Op: pair.OpStart, Force: true})
			if !strings.Contains(twin.answers[1], "was replaced") {
				w.fail("namesake", "a forced start on the replaced machine is answered %q", twin.answers[1])
			}
		}
		w.switchNamesakeOff()
		a.boot()
		w.protected(kind, 60*sec)
	})
}

// TestPrimarySetBack: the primary's host is restored from a backup. The secondary has the newer
// disks, and starts the VM.
func TestPrimarySetBack(t *testing.T) {
	eachKind(t, []string{"stopped"}, func(w *world, kind string) {
		a, b := w.guideSetBack(2)
		w.carryOut(a, pair.Ask{Op: pair.OpStop})
		old := a.takeBackup()
		w.carryOut(a, pair.Ask{Op: pair.OpStart})
		w.protected("the start", 60*sec)
		w.await("the notes of b on its disk", func() bool { return w.now > b.image.noting })
		w.serves(a)
		newest := w.answer
		b.crash()
		a.restore(old)
		a.boot()
		w.run(w.now+60*sec, nil)
		b.boot()
		w.protected(kind, 60*sec)
		if !w.past.descends(a.image.has, newest) {
			w.fail("data lost", "the guest continues with the restored disks: %s", w.states())
		}
	})
}

// TestStoppedAndReplaced: a VM that was shut down starts without force on the host that is left,
// whichever host is asked, also after a reboot of that host.
func TestStoppedAndReplaced(t *testing.T) {
	eachKind(t, []string{"ask the new host", "ask the old host"}, func(w *world, kind string) {
		a, b := w.guideSetBack(2)
		w.carryOut(a, pair.Ask{Op: pair.OpStop})
		w.run(w.now+sec, nil)
		newest := w.answer
		a.restore(backup{image: image{strange: true}})
		b.crash()
		a.boot()
		b.boot()
		w.run(w.now+5*sec, nil)
		asked := b
		if kind == "ask the new host" {
			asked = a
		}
		w.carryOut(asked, pair.Ask{Op: pair.OpStart})
		w.protected(kind, 60*sec)
		if !w.past.descends(a.image.has, newest) {
			w.fail("data lost", "the new host has not got the disks: %s", w.states())
		}
	})
}

// TestHostAndWitnessSetBack: a host and the witness are restored to a time when that host ran the
// VM unprotected. Only the other host knows better, so it is asked before the start.
func TestHostAndWitnessSetBack(t *testing.T) {
	eachKind(t, []string{"other host runs", "other host is off"}, func(w *world, kind string) {
		a, b := w.guideSetBack(2)
		b.crash()
		w.await("the loss of b", func() bool { return a.m.State() == pair.Unprotected && !a.image.unsaved })
		old, record := a.takeBackup(), w.arb.rec
		b.boot()
		w.protected("the return of b", 60*sec)
		a.restore(old)
		w.await("the takeover", func() bool { return b.m.State() == pair.Unprotected })
		w.serves(b)
		qemu := b.qemu
		w.arb.rec, w.past.doubtful = record, true
		if kind == "other host is off" {
			b.crash()
			a.boot()
			if !w.run(w.now+4*sec, func() bool { return a.m.State() == pair.Unprotected }) {
				w.fail("progress", "the start waits too long for a host that is off: %s", w.states())
			}
			return
		}
		a.boot()
		w.run(w.now+30*sec, nil)
		if b.qemu != qemu || !qemu.alive || w.incarnation != 1 {
			w.fail("twice", "the restored host has started the guest: %s", w.states())
		}
	})
}

// TestGenerationGivenTwice: after it and the witness are restored, the primary writes a record
// whose generation the other host knows with another content. That host follows it all the same.
func TestGenerationGivenTwice(t *testing.T) {
	eachKind(t, []string{"shut down"}, func(w *world, kind string) {
		a, b := w.guideSetBack(2)
		old, record := a.takeBackup(), w.arb.rec
		w.carryOut(a, pair.Ask{Op: pair.OpStop})
		w.run(w.now+2*sec, nil)
		b.crash()
		a.restore(old)
		w.arb.rec, w.past.doubtful = record, true
		a.boot()
		w.await("the start", func() bool { return a.m.State() == pair.Unprotected })
		if known := b.m.Record(); w.arb.rec.Generation != known.Generation || !known.Ended {
			w.fail("model", "the story misses its subject: %s", w.states())
		}
		b.boot()
		w.protected(kind, 60*sec)
	})
}
