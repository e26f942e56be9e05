package sim

import (
	"testing"

	"colod/coordinator/pair"
)

// wantService fails the story unless every client gets an answer within a time.
func (w *world) wantService(after string, within int64) {
	before := make([]int, len(w.clients))
	for i, c := range w.clients {
		if before[i] = c.served; c.flow == nil {
			c.talk()
		}
	}
	isEveryClientServed := func() bool {
		for i, c := range w.clients {
			if c.served == before[i] {
				return false
			}
		}
		return true
	}
	if !w.run(w.now+within, isEveryClientServed) {
		w.fail("progress", "%s: clients are not served: %s", after, w.states())
	}
}

// TestChoiceWithoutWitness: the witness is off and both hosts live. No step that a host chooses
// leaves the VM's output blocked (invariant 21).
func TestChoiceWithoutWitness(t *testing.T) {
	kinds := []string{
		"secondary's disk hangs", "secondary hangs", "deaf secondary", "net link", "state stream", "save memory",
		"primary hangs for a while", "primary's disk fails", "switchover", "failover", "migrate",
	}
	eachKind(t, kinds, func(w *world, kind string) {
		w.protect()
		w.faults = false // a note that cannot be deleted has its own story
		w.arb.down = w.now + 1000*sec
		w.run(w.now+w.between(0, 12*sec), nil) // the hosts may or may not have noticed it
		w.protected(kind, 10*sec)
		w.anyMoment()
		primary, secondary := w.pair()
		switch kind {
		case "secondary's disk hangs":
			primary.step(pair.QEMUHung{QEMU: primary.qemu.id, Reason: "simulated", Slow: true, Disk: true})
		case "secondary hangs":
			secondary.freeze(1000*sec, true)
		case "primary hangs for a while":
			hang := w.between(0, 30*sec)
			primary.freeze(hang, true)
			w.run(w.now+hang, nil)
		case "primary's disk fails":
			primary.step(pair.QEMUHung{QEMU: primary.qemu.id, Reason: "simulated"})
		default:
			w.strike(kind, primary, sec)
		}
		w.run(w.now+12*sec, nil)
		w.wantService(kind, 70*sec) // a client's retransmissions may be a minute apart by now
		w.arb.down = 0
		w.lives(kind)
	})
}

// TestCopyWithoutWitness: the witness goes off during a copy, so the record cannot name the
// secondary.
func TestCopyWithoutWitness(t *testing.T) {
	eachKind(t, []string{"copy"}, func(w *world, kind string) {
		w.protect()
		w.faults = false
		primary, secondary := w.pair()
		secondary.qemu.kill(true)
		w.run(w.now+60*sec, func() bool { return primary.m.State() == pair.Syncing })
		w.arb.down = w.now + 1000*sec
		if !w.run(w.now+20*sec, func() bool { return primary.m.State() == pair.Unprotected }) {
			w.fail("progress", "the VM waits for the witness: %s", w.states())
		}
		w.wantService(kind, 20*sec)
		w.arb.down = 0
		w.lives(kind)
	})
}

// TestChoiceWithoutWaiver: neither the witness nor the secondary lets the primary continue
// unprotected, so the VM stays protected and serves.
func TestChoiceWithoutWaiver(t *testing.T) {
	eachKind(t, []string{"deaf secondary", "save memory"}, func(w *world, kind string) {
		w.protect()
		w.faults = false
		primary, secondary := w.pair()
		w.arb.down = w.now + 1000*sec
		hang := 100 * sec
		secondary.image.noting = w.now + hang // its state_dir does not answer until then
		w.strike(kind, primary, sec)
		w.run(w.now+12*sec, nil)
		w.wantService(kind, 20*sec)
		w.run(w.now+hang, nil)
		if primary.m.State() != pair.Unprotected {
			w.fail("progress", "the secondary is not given up although it can waive now: %s", w.states())
		}
		w.arb.down = 0
		w.lives(kind)
	})
}
