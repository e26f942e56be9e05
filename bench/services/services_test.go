package services

import (
	"runtime"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
)

func TestEachLoadHasClients(t *testing.T) {
	for _, l := range loads {
		if !strings.Contains(clients, "\n"+strings.ReplaceAll(l.name, "-", "_")+"() {") {
			t.Errorf("clients.sh has no function for %s", l.name)
		}
	}
}

func TestParseOutcome(t *testing.T) {
	o, err := parseOutcome("setup 40\nok 1.5\nbad rows are missing\nok 2500e-3\n")
	if err != nil || o.setup.Milliseconds() != 40 || !slices.Equal(o.waits, []float64{1.5, 2.5}) || !slices.Equal(o.bad, []string{"rows are missing"}) {
		t.Errorf("%+v, %v", o, err)
	}
	for _, text := range []string{"", "bad login\n", "ok soon\n", "ok 1\ncommand not found\n"} {
		if _, err := parseOutcome(text); err == nil {
			t.Errorf("%q is taken for a result", text)
		}
	}
}

// TestLossIsTimeWithoutWork: a thread loses the time in which it sleeps, and not that in which it
// works.
func TestLossIsTimeWithoutWork(t *testing.T) {
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	const each = 100 * time.Millisecond
	p, began := processor("/proc/thread-self/schedstat"), time.Now()
	lost, err := p.measureLoss(func() {
		time.Sleep(each)
		first, _, err := p.readTimes()
		for ran := first; ran < first+each && err == nil; {
			ran, _, err = p.readTimes()
		}
	})
	// The kernel adds to the times at each tick of its clock.
	if took := time.Since(began); err != nil || lost < each/2 || lost > took-each/2 {
		t.Errorf("lost %s of %s, %v", lost, took, err)
	}
}

func TestChooseSystems(t *testing.T) {
	for want, o := range map[string]rig.Options{
		"native two-at-once lockstep": {}, "native two-at-once base lockstep": {Base: "0123abcd"}, "lockstep": {Quick: true},
		"epoch native": {System: "epoch,native", Quick: true}, "": {System: "base,qemu"},
	} {
		if got, err := chooseSystems(o); strings.Join(got, " ") != want || (err != nil) != (want == "") {
			t.Errorf("%+v: %v, %v; want %q", o, got, err, want)
		}
	}
	if _, err := chooseSystems(rig.Options{System: "two-at-once,lockstep"}); err == nil {
		t.Error("two-at-once is accepted without the VM of native")
	}
}

// TestSharesAreOfOneRound: a share is the median of the rounds' ratios, and a missed goal is kept.
func TestSharesAreOfOneRound(t *testing.T) {
	l := loads[0]
	r := &runner{systems: []string{native, TwoAtOnce, lockstep}, sheets: map[string]*report.Sheet{}}
	r.addShares(l, map[string]float64{native: 100, TwoAtOnce: 80, lockstep: 60})
	r.addShares(l, map[string]float64{native: 200, TwoAtOnce: 100, lockstep: 50})
	r.addShares(l, map[string]float64{native: 10, TwoAtOnce: 10, lockstep: 9})
	r.addShares(loads[1], map[string]float64{lockstep: 9}) // nothing to compare with
	res := r.summarize()
	for _, want := range []struct {
		system, figure string
		median         float64
	}{{lockstep, ShareOfUnprotected, 0.6}, {TwoAtOnce, ShareOfUnprotected, 0.8}, {lockstep, ShareOfTwoAtOnce, 0.75}} {
		if f, _ := res.Find(l.title, want.system, want.figure); f.Median != want.median {
			t.Errorf("got %v, want %+v", f.Median, want)
		}
	}
	if want := []report.Goal{{Text: l.title + ": " + ShareOfUnprotected, Want: 0.8, Got: 0.6, Rounds: 3}}; !slices.Equal(res.Goals, want) {
		t.Errorf("the goals are %+v, want %+v", res.Goals, want)
	}
}
