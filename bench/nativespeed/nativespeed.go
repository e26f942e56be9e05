// Package nativespeed models what checkpoints cost a VM that runs at a real processor's speed.
//
// An emulated VM is up to fifty times slower than a real one, but its checkpoints are not, so they
// look cheap beside it. Here real programs run on this machine, in turns from one checkpoint to the
// next, whose length colod's controller chooses (package pace). Their changed pages go through the
// relay's coder (package differ), and each pause is computed for a simulated clock.
package nativespeed

import (
	"context"
	"fmt"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/coordinator/driver/cadence/pace"
)

// Benchmark is registered in bench/cmd/bench.
var Benchmark = rig.Benchmark{
	Name: "native-speed", What: "modelled pauses of programs at a real processor's speed",
	Peer: "max_pause: 0s and a real pair", Cases: listCases, Run: run,
}

// The columns of the results.
const (
	current            = "colod"
	unbounded          = "max_pause: 0s"
	measured, modelled = "real pair", "model"
)

// checkCase compares the model with a real protected VM.
const checkCase = "real-pair"

// links are the rates between the hosts, in Gbit/s.
var links = []float64{1, 10}

func listCases() (names []string) {
	for _, l := range loads {
		names = append(names, l.name)
	}
	return append(names, checkCase)
}

type runner struct {
	rig.Options
	defaults pace.Config

	values   map[string][]value // by title
	titles   []string           // in the order of their first figures
	failures []report.System
}

func run(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	if o.System != "" {
		return nil, fmt.Errorf("-system %s: all systems watch the same run of a program, so choose with -case", o.System)
	}
	r := &runner{Options: o, values: map[string][]value{}}
	err := rig.Run(ctx, "native-speed", o.Log, func(t *rig.TB) {
		r.defaults = readDefaults(t)
		for range o.RoundsOr(3, 1) {
			for _, l := range loads {
				r.runCase(ctx, l.name, func(t *rig.TB) { r.measureLoad(t, l) })
			}
			r.runCase(ctx, checkCase, r.checkModel)
		}
	})
	if err != nil {
		return nil, err
	}
	return []*report.Result{r.summarize()}, nil
}

// runCase keeps a failure for the result, so that it does not take the other cases' figures away.
func (r *runner) runCase(ctx context.Context, name string, measure func(*rig.TB)) {
	if ctx.Err() != nil || !r.Wants(name) {
		return
	}
	if err := rig.Run(ctx, name, r.Log, measure); err != nil {
		r.Log("%v", err)
		r.failures = append(r.failures, report.System{Name: name, Failed: err.Error()})
	}
}

// measureLoad lets all systems protect one run of a program, on both links.
func (r *runner) measureLoad(t *rig.TB, l load) {
	// Two of the longest turns, after a second in which the controller spends its savings. So a
	// program that runs for longer loses a smaller share.
	length := 21 * time.Second
	// Each checkpoint costs a scan of all memory, so their number has a limit. Only a controller
	// that keeps to very short turns reaches it.
	length, warmUp, most := r.EachOr(length, 500*time.Millisecond), 3*time.Second, 600
	if r.Quick {
		warmUp, most = 300*time.Millisecond, 20
	}
	withoutBound := r.defaults
	withoutBound.MaxPause = 0
	var pairs []*pair
	for _, gbit := range links {
		pairs = append(pairs,
			newPair(t, current, gbit, ownController{pace.New(r.defaults)}, most),
			newPair(t, unbounded, gbit, ownController{pace.New(withoutBound)}, most))
	}
	g := l.start(t, t.TempDir())
	g.runUntil(g.readClock() + warmUp)
	protect(g, length, pairs...)
	for _, p := range pairs {
		r.addPauses(nameCase(l, p.gbit), p.system, listMilliseconds(p.pauses), p.computePausedShare(), float64(p.bytes))
		r.add(nameCase(l, p.gbit), p.system, longestLength, milliseconds(p.longest))
	}
}

func newPair(t *rig.TB, system string, gbit float64, c controller, most int) *pair {
	p := &pair{system: system, gbit: gbit, controller: c, stream: newStream(), most: most}
	t.Cleanup(p.stream.coder.Close)
	return p
}
