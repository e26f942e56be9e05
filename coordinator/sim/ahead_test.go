package sim

import (
	"testing"

	"colod/coordinator/pair"
)

var whileAhead = []string{"kill vm", "kill colod", "kill node", "partition", "half a partition", "state stream", "net link", "freeze",
	"failover", "switchover", "load fails", "load fails in a takeover", "power cut"}

// strikeWhileAhead lets one thing happen while busy clients use a primary that runs ahead of a slow
// secondary: before RECEIVED, or between that and LOADED.
func strikeWhileAhead(w *world, kind string) {
	w.plan.volatile = true
	w.protect()
	sp, se := w.pair()
	calm := w.plan
	w.plan.pause = 10 * ms
	w.run(w.now+calm.pause, nil)
	w.plan.load = 600 * ms
	received := w.rnd(3) != 0
	isAhead := func() bool { c := sp.qemu.sending; return c != nil && !c.done && c.received == received }
	for end := w.now + 60*sec; !w.run(w.now+200*ms, isAhead); sp.step(pair.Diverged{Reason: "payload"}) {
		if w.now > end {
			w.fail("progress", "the primary does not run ahead: %s", w.states())
		}
	}
	sp.qemu.sending.corrupt = kind == "load fails" || kind == "load fails in a takeover"
	w.run(w.now+w.between(0, 30*ms), nil)
	w.plan = calm
	switch kind {
	case "load fails":
	case "load fails in a takeover":
		w.strike("kill node", sp, w.between(0, 20*sec))
		w.peace()
		return
	case "power cut":
		w.powerCut()
		w.peace()
		return
	default:
		w.strike(kind, []*host{sp, sp, se}[w.rnd(3)], w.between(0, 3*sec))
	}
	w.lives(kind)
}

// TestOneFaultWhileAhead: no single fault loses a VM that runs ahead. If both copies are lost,
// the VM starts from a disk with all that clients saw confirmed.
func TestOneFaultWhileAhead(t *testing.T) {
	var sum Stats
	eachKind(t, whileAhead, func(w *world, kind string) {
		strikeWhileAhead(w, kind)
		sum.Add(&w.stats)
	})
	t.Logf("%+v", sum)
	if *seedFlag == 0 && (sum.Gated == 0 || sum.AwaitedLoads == 0 || sum.FailedLoads == 0) {
		t.Error("the stories miss their subject")
	}
}

// TestMutationsWhileAhead: those stories find each mistake in the order of the steps.
func TestMutationsWhileAhead(t *testing.T) {
	const limit = 500
	r := NewRunner()
	for _, c := range []struct {
		mutation Mutation
		fault    string
		check    string
	}{
		{NoGate, "none", "disk"},
		{GateOpensEarly, "none", "disk"},
		{GateOpensAtCut, "state stream", "disk"},
		{CoverAtResume, "none", "output commit"},
		{CoverUntilReceived, "none", "output commit"},
		{OldOverlays, "kill vm", "disk"},
		{OldState, "kill vm", "history"},
	} {
		t.Run(c.mutation.String(), func(t *testing.T) {
			for seed := uint64(1); seed <= limit; seed++ {
				res := r.play(seed, Options{Mutation: c.mutation}, func(w *world) { strikeWhileAhead(w, c.fault) })
				if res.Kind == c.check {
					t.Logf("found by seed %d: %s: %s", seed, res.Kind, res.Failed)
					return
				}
			}
			t.Errorf("not found in %d stories", limit)
		})
	}
}
