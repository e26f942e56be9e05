package sim

import (
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/test/need"
)

// The stories here begin with a protected VM, to which one thing happens, or a fault in the middle
// of an operation. Where a VM is lost, or a person is needed, the story says so.

// eachKind tells stories of each kind, or with -seed those of one seed. COLOD_SIM_FIRST and
// COLOD_SIM_KIND set with which seed they begin, and how many there are of a kind. One that fails
// is told again, with its end, or with -seed the whole of it.
func eachKind(t *testing.T, kinds []string, story func(w *world, kind string)) {
	t.Helper()
	first, seeds := need.SampleRange(1, kindSeeds)
	eachKindWithSeeds(t, kinds, first, seeds, story)
}

// kindSeeds is how many stories of each kind a whole run has.
const kindSeeds = 20

// eachKindWithSeeds is eachKind for a test that needs more seeds than a sample has.
func eachKindWithSeeds(t *testing.T, kinds []string, first, seeds uint64, story func(w *world, kind string)) {
	t.Helper()
	r := NewRunner()
	first, seeds = number(t, "COLOD_SIM_FIRST", first), number(t, "COLOD_SIM_KIND", seeds)
	lines := 200
	if *seedFlag != 0 {
		first, seeds, lines = *seedFlag, 1, 1<<30
	}
	for _, kind := range kinds {
		tell := func(w *world) { story(w, kind) }
		for seed := first; seed < first+seeds; seed++ {
			if res := r.play(seed, Options{}, tell); res.Failed != "" {
				res = r.play(seed, Options{Trace: true}, tell)
				t.Fatalf("%s, seed %d: %s: %s\n%s", kind, seed, res.Kind, res.Failed, res.Story(lines))
			}
		}
	}
}

// protect makes a fresh VM, and waits until it is protected, and then for a random time.
func (w *world) protect() {
	w.plan.pause, w.rest = 2*sec, 6*sec
	w.begin()
	for _, n := range w.hosts {
		w.after(w.between(0, sec), n.start)
	}
	w.protected("a fresh pair", 60*sec)
	w.run(w.now+w.between(0, 3*sec), nil)
}

// protected waits until the VM is protected without a person's help.
func (w *world) protected(after string, d int64) {
	if !w.run(w.now+d, w.isProtected) {
		w.fail("progress", "%s: not protected in time: %s", after, w.states())
	}
}

// lives waits until the VM is protected again, and clients are served. The VM has to be the same as
// before, without a boot.
func (w *world) lives(kind string, mayDie ...string) {
	w.run(w.now+10*sec, nil)
	w.protected(kind, 120*sec)
	w.peace()
	if w.stats.Lost > 0 && !slices.Contains(mayDie, kind) {
		w.fail("guest lost", "the guest was lost by %s", kind)
	}
}

func (w *world) anyHost() *host { return w.hosts[w.rnd(len(w.hosts))] }

// pair returns the hosts of a protected VM: the primary and the secondary.
func (w *world) pair() (primary, secondary *host) {
	for _, n := range w.hosts {
		switch n.m.Role() {
		case pair.Primary:
			primary = n
		case pair.Secondary:
			secondary = n
		}
	}
	return primary, secondary
}

// either is one host of a protected VM, and the other one.
func (w *world) either() (n, o *host) {
	n, o = w.pair()
	if w.rnd(2) == 0 {
		return o, n
	}
	return n, o
}

// TestOneFault: no single fault loses a protected VM, and no person is needed.
func TestOneFault(t *testing.T) {
	ends := []string{"power off", "stop", "delete", "maintenance", "pause"}
	kinds := slices.DeleteFunc(slices.Compact(slices.Clone(faults)), func(k string) bool { return slices.Contains(ends, k) })
	eachKind(t, kinds, func(w *world, kind string) {
		w.protect()
		w.anyMoment()
		w.strike(kind, w.anyHost(), w.between(0, 3*sec))
		w.run(w.mendedAt, nil)
		w.lives(kind)
	})
}

// TestSlowIsNotLost: the last copy of the VM answers late, ten times as late as any limit allows
// for, and at times the witness does too. That copy is never ended for that, whatever has become of
// the other copy.
func TestSlowIsNotLost(t *testing.T) {
	kinds := []string{"kill vm", "kill node", "node returns", "both slow", "kill colod", "alone", "alone, colod returns", "in a copy"}
	eachKind(t, kinds, func(w *world, kind string) {
		w.plan.hosts = 2
		w.protect()
		w.anyMoment()
		n, o := w.either()
		slow := w.between(0, 100*sec)
		if w.rnd(2) == 0 { // slow before, or from the same moment on
			before := w.between(0, 5*sec)
			o.freeze(slow+before, true)
			w.run(w.now+w.between(0, min(before, 300*ms)), nil)
		} else {
			o.freeze(slow, true)
		}
		if w.rnd(3) == 0 {
			w.arb.down = w.now + w.between(0, 30*sec)
		}
		switch kind {
		case "kill vm":
			n.qemu.kill(true)
		case "kill colod":
			w.strike(kind, n, w.between(0, 3*sec))
		case "node returns":
			w.strike("kill node", n, w.between(0, 20*sec))
		case "both slow":
			n.freeze(w.between(0, 100*sec), true)
		case "in a copy":
			n.qemu.kill(true)
			w.run(w.now+w.between(0, 3*sec), nil)
			o.freeze(slow, true)
		default:
			n.crash()
			if kind != "kill node" {
				w.run(w.now+slow+60*sec, nil) // the other one is alone by now
				o.freeze(slow, true)
			}
			if kind == "alone, colod returns" {
				w.run(w.now+w.between(0, slow), nil)
				o.die()
				o.start()
			}
			w.after(slow+w.between(0, 5*sec), n.boot)
		}
		w.run(w.now+100*sec, nil)
		w.protected(kind, 300*sec)
		w.lives(kind)
	})
}

var inTheMiddle = []string{"none", "kill vm", "kill node", "kill colod", "partition", "standstill", "arbiter away", "net link", "state stream", "quit"}

// TestOneFaultInSwitchover: a single fault in the middle of a switchover never leaves the VM
// paused, and none but the death of the QEMU or the host that is about to become primary can lose
// it.
func TestOneFaultInSwitchover(t *testing.T) {
	eachKind(t, inTheMiddle, func(w *world, kind string) {
		w.protect()
		sp, _ := w.pair()
		w.ask(w.anyHost(), pair.Ask{ID: 1, Op: pair.OpSwitchover})
		w.run(w.now+w.between(0, 150*ms), nil)
		w.strike(kind, w.anyHost(), w.between(0, 3*sec))
		w.run(w.now+10*sec, nil)
		w.continueKept()
		w.lives(kind, "kill vm", "kill node")
		if kind == "none" && sp.m.Role() == pair.Primary {
			w.fail("progress", "the roles were not exchanged: %s", w.states())
		}
	})
}

// TestTargetLost: a host that has won the record in a switchover is lost before, or right after,
// its output is released. The VM is started from disks only if clients have heard it there; see
// begun.
func TestTargetLost(t *testing.T) {
	var sum Stats
	// Few stories hit the moment before the release, so a sample of the seeds may have none.
	eachKindWithSeeds(t, []string{"kill vm", "kill node", "kill node", "kill colod", "standstill", "partition"}, 1, kindSeeds, func(w *world, kind string) {
		w.protect()
		was := w.arb.rec
		sp, _ := w.pair()
		w.ask(sp, pair.Ask{ID: 1, Op: pair.OpSwitchover})
		w.run(w.now+5*sec, func() bool { return w.arb.rec != was })
		w.run(w.now+w.between(0, 12*ms), nil)
		w.strike(kind, w.byName(w.arb.rec.Primary), w.between(5*ms, 4*sec))
		w.peace()
		sum.Add(&w.stats)
	})
	if sum.Continued == 0 {
		t.Error("no guest was continued where it was")
	}
}

// ended says that nothing of the VM is under colod's care any more, and that all hosts know it.
func (w *world) ended() bool {
	for _, n := range w.hosts {
		if n.m.State() != pair.Stopped || n.qemu != nil && n.qemu.alive && !n.qemu.loose {
			return false
		}
	}
	return w.arb.rec.Ended
}

// TestOneFaultInRelease: a single fault in the middle of a release leaves the VM running once, with
// colod or without it, as the record says. Once it is adopted, the VM is protected again.
func TestOneFaultInRelease(t *testing.T) {
	outcomes := map[string]int{}
	eachKind(t, append(inTheMiddle, "switchover", "protect", "stop"), func(w *world, kind string) {
		w.protect()
		w.anyMoment()
		sp, se := w.pair()
		w.ask(sp, pair.Ask{ID: 20, Op: pair.OpRelease})
		w.run(w.now+w.between(0, 2*sec), nil)
		n := sp
		if w.rnd(4) == 0 {
			n = se
		}
		w.strike(kind, n, w.between(0, 3*sec))
		w.run(w.now+15*sec, nil)
		if !w.run(w.now+120*sec, func() bool { return w.isProtected() || w.ended() }) {
			w.fail("progress", "neither protected nor released after %s: %s", kind, w.states())
		}
		lost := kind == "kill vm" || kind == "kill node" || kind == "stop"
		switch free := sp == w.loose(); {
		case w.isProtected():
			outcomes["protected"]++
		case free && strings.HasPrefix(w.arb.rec.Reason, pair.ReleasedOn(sp.name)):
			outcomes["released"]++
		case free || !lost:
			w.fail("release", "the record and the VM disagree after %s: %s", kind, w.states())
		}
		if answer, ok := sp.answers[20]; kind == "none" && (!ok || answer != "" || w.loose() != sp) {
			w.fail("release", "not released: %s", answer)
		}
		w.peace()
		if w.stats.Lost > 0 && !lost {
			w.fail("guest lost", "the guest was lost by %s", kind)
		}
	})
	if outcomes["released"] == 0 || outcomes["protected"] == 0 {
		t.Errorf("outcomes: %v", outcomes)
	}
}

// TestOneFaultInAdoption: a QEMU that runs without colod is taken, with a single fault in the
// middle of it. It is never started a second time.
func TestOneFaultInAdoption(t *testing.T) {
	eachKind(t, append(inTheMiddle, "release", "start"), func(w *world, kind string) {
		w.protect()
		sp, _ := w.pair()
		w.ask(sp, pair.Ask{ID: 20, Op: pair.OpRelease})
		if !w.run(w.now+60*sec, w.ended) {
			w.fail("release", "not released: %s", w.states())
		}
		w.faults = kind != "none" && w.rnd(2) == 0
		w.ask(sp, pair.Ask{ID: 21, Op: pair.OpAdopt})
		w.run(w.now+w.between(0, 400*ms), nil)
		w.strike(kind, sp, w.between(0, 3*sec))
		w.run(w.now+15*sec, nil)
		if answer, ok := sp.answers[21]; kind == "none" && (!ok || answer != "") {
			w.fail("release", "not adopted: %s", answer)
		}
		w.peace()
		if w.stats.Lost > 0 && kind != "kill vm" && kind != "kill node" {
			w.fail("guest lost", "the guest was lost by %s", kind)
		}
	})
}

// TestPlannedEnd: a VM that is ended on purpose stays ended on all hosts, and the record says so.
func TestPlannedEnd(t *testing.T) {
	eachKind(t, []string{"power off", "stop", "stop on any node", "delete on any node"}, func(w *world, kind string) {
		w.protect()
		w.anyMoment()
		n, _ := w.pair()
		op, elsewhere := strings.CutSuffix(kind, " on any node")
		if elsewhere {
			n = w.anyHost()
		}
		// only then it can power itself off
		w.run(w.now+sec, func() bool { return n.qemu == nil || n.qemu.running() })
		// it is started by the operator of the peace
		w.strike(op, n, 1000*sec)
		if !w.run(w.now+30*sec, w.ended) {
			w.fail("progress", "the guest is not ended: %s", w.states())
		}
		w.run(w.now+30*sec, nil)
		if !w.ended() || w.stats.Lost > 0 {
			w.fail("progress", "the guest does not stay ended: %s", w.states())
		}
		for _, n := range w.hosts {
			if op == "delete" && !(n.m.Deleted() && n.forgot) {
				w.fail("progress", "%s does not know that the guest was deleted", n.name)
			}
		}
		w.mendedAt = w.now
		w.peace()
	})
}

// TestHostEndKeepsTheVM: a protected VM survives the end of either host if that is announced,
// whatever else happens at the time. Given time, colod leaves nothing of the VM on that host.
func TestHostEndKeepsTheVM(t *testing.T) {
	eachKind(t, []string{"none", "arbiter away", "no time", "pause", "maintenance", "not protected", "net link"}, func(w *world, kind string) {
		w.protect()
		n, o := w.either()
		w.anyMoment()
		within := 40 * sec
		switch kind {
		case "no time":
			within = w.between(0, 200*ms)
		case "not protected": // both hosts are there, and the VM is copied again
			w.strike("deaf secondary", n, 0)
			w.strike("deaf secondary", o, 0)
			w.run(w.now+w.between(0, 2*sec), nil)
		default:
			w.strike(kind, n, w.between(0, 50*sec))
			w.run(w.now+w.between(0, 20*ms), nil)
		}
		w.ask(n, pair.Ask{ID: 3, Op: pair.OpHandover, Grace: 5 * time.Second, Within: time.Duration(within)})
		w.run(w.now+within, func() bool { _, ok := n.answers[3]; return ok })
		if why, ok := n.answers[3]; kind != "no time" && (!ok || why != "") {
			w.fail("progress", "%s did not hand over in time (%v): %s; %s", n.name, ok, why, w.states())
		}
		if v := n.qemu; kind != "no time" && v != nil && v.alive && n.m.Role() == pair.Primary {
			w.fail("progress", "the guest is left on the host")
		}
		n.endHost()
		w.run(w.now+w.between(sec, 20*sec), nil)
		n.boot()
		w.run(w.now+60*sec, nil)
		w.peace()
		if w.stats.Lost > 0 {
			w.fail("guest lost", "the guest was lost")
		}
	})
}

// TestBothHostsEnd: hosts that are shut down at about the same time leave no VM to be killed, and
// it is started again when they are back.
func TestBothHostsEnd(t *testing.T) {
	eachKind(t, []string{"none"}, func(w *world, _ string) {
		w.protect()
		for _, n := range w.hosts {
			w.after(w.between(0, 300*ms), func() {
				w.ask(n, pair.Ask{ID: 1, Op: pair.OpHandover, Grace: 5 * time.Second, Within: 40 * time.Second})
			})
		}
		left := len(w.hosts)
		if !w.run(w.now+45*sec, func() bool {
			for _, n := range w.hosts {
				if _, ok := n.answers[1]; ok {
					delete(n.answers, 1)
					if v := n.qemu; v != nil && v.alive && n.m.Role() == pair.Primary {
						w.fail("progress", "the guest is left on %s", n.name)
					}
					n.endHost()
					left--
				}
			}
			return left == 0
		}) {
			w.fail("progress", "a node did not hand over in time: %s", w.states())
		}
		w.run(w.now+10*sec, nil)
		for _, n := range w.hosts {
			w.after(w.between(0, 20*sec), n.boot)
		}
		w.protected("both hosts ended", 150*sec)
		w.peace()
	})
}

// TestTwoWitnesses: host b uses another witness than host a, and the record there may name host b.
// Whatever single fault comes, both hosts run the VM only until host b hears of host a, and they do
// not protect it together. Once both use the same witness, they do protect it.
func TestTwoWitnesses(t *testing.T) {
	kinds := []string{"none", "kill vm", "kill colod", "restart b", "partition", "standstill", "arbiter away", "freeze", "start b", "switchover", "failover", "protect", "quit"}
	records := []witness.Record{{}, {Primary: "b"}, {Primary: "a"}, {Primary: "a", Secondary: "b"}, {Primary: "b", Secondary: "a"}}
	eachKind(t, kinds, func(w *world, kind string) {
		// clients would reach two copies
		w.plan.hosts, w.plan.clients, w.plan.fencing, w.rest = 2, 0, 0, 6*sec
		w.begin()
		a, b := w.hosts[0], w.hosts[1]
		a.witness, b.witness, b.image = rightWitness, wrongWitness, a.image
		if rec := records[w.seed%uint64(len(records))]; rec.Primary != "" {
			rec.VM, rec.Generation = "g", 3
			w.arb.stray = rec
		}
		a.start()
		if !w.run(60*sec, func() bool { return a.m.State() == pair.Unprotected }) {
			w.fail("progress", "the guest is not started")
		}
		vm := a.qemu
		b.start()
		w.run(w.now+w.between(0, 10*sec), nil)
		switch kind {
		case "restart b":
			b.die()
			b.start()
		case "start b":
			w.ask(b, pair.Ask{ID: 1, Op: pair.OpStart})
		case "standstill", "switchover", "failover", "protect":
			w.strike(kind, w.anyHost(), w.between(0, 3*sec))
		default:
			w.strike(kind, a, w.between(0, 3*sec))
		}
		w.run(w.now+40*sec, nil)
		for _, n := range w.hosts {
			if s := n.m.State(); s == pair.Protected || s == pair.Syncing {
				w.fail("authority", "%s is %v with a node that asks another arbiter", n.name, s)
			}
		}
		b.die()
		b.witness = rightWitness
		b.start()
		w.run(w.now+10*sec, nil)
		if w.stats.Lost > 0 { // the VM may have run on host b for a moment, whose disk is then kept
			w.chooseRunning()
		}
		w.protected("one arbiter", 120*sec)
		if kind != "kill vm" && a.qemu != vm {
			w.fail("guest lost", "the guest was lost")
		}
	})
}
