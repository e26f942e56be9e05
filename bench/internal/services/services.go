// Package services measures what protection costs Debian's own servers, with their own clients.
package services

import (
	"context"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/bench/internal/release"
	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/internal/lab"
)

// Benchmark is registered in bench/cmd/bench.
var Benchmark = rig.Benchmark{
	Name: "services", What: "Debian's servers with their own clients, in each mode", Peer: "an earlier release and an unprotected guest",
	Cases: caseNames, Run: run,
}

// The systems, by the names that -system takes. The last three are the modes of this version.
const (
	native   = "native"
	base     = "base" // an earlier release in lockstep
	lockstep = "lockstep"
	epoch    = "epoch"
	adaptive = "adaptive"
)

var systems = []string{native, base, lockstep, epoch, adaptive}

// takeoverCase is the case that is no load.
const takeoverCase = "takeover"

func caseNames() (names []string) {
	for _, l := range loads {
		names = append(names, l.name)
	}
	return append(names, takeoverCase)
}

// ListLoads yields the name and the title of each load.
func ListLoads(yield func(name, title string) bool) {
	for _, l := range loads {
		if !yield(l.name, l.title) {
			return
		}
	}
}

// MeasureLockstep is the report's part: short rounds of all loads in the default mode.
func MeasureLockstep(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	o.Case, o.System, o.Each = strings.Join(caseNames()[:len(loads)], ","), lockstep, o.EachOr(6*time.Second, 3*time.Second)
	return run(ctx, o)
}

// runner measures one system after the other: two processors carry only one pair.
type runner struct {
	rig.Options
	disk     string // the directory that deploy/test/disk.sh has made
	baseName string
	loads    []load
	sheets   map[string]*report.Sheet // by title
}

func run(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	if o.System != "" && !slices.Contains(systems, o.System) {
		return nil, fmt.Errorf("no system %q: want one of %v", o.System, systems)
	}
	r := &runner{Options: o, baseName: base, sheets: map[string]*report.Sheet{}}
	r.loads = slices.DeleteFunc(slices.Clone(loads), func(l load) bool { return !o.Wants(l.name) })
	err := rig.Run(ctx, "services", o.Log, func(t *rig.TB) {
		t.Must(vmlab.Sweep(ctx, o.Log))
		r.disk = makeDisk(t)
		opt := lab.Options{Program: vmlab.Program(t)}
		r.measureSystems(t, opt, native)
		if r.wants(base) {
			var program string
			program, r.baseName = release.Find(t, o.Base)
			old := opt
			old.Releases = map[string]string{lab.NodeA: program, lab.NodeB: program}
			r.measureSystems(t, old, base)
		}
		r.measureSystems(t, opt, epoch, adaptive, lockstep)
	})
	if err != nil {
		return nil, err
	}
	return []*report.Result{r.summarize()}, nil
}

// wants reports whether a system is measured. A quick run has only lockstep, unless another is named.
func (r *runner) wants(system string) bool {
	return r.System == system || r.System == "" && (!r.Quick || system == lockstep)
}

// makeDisk returns the directory with the guest's disk. The first run makes it.
func makeDisk(t *rig.TB) string {
	top, err := exec.CommandContext(t.Context(), "git", "rev-parse", "--show-toplevel").Output()
	if err != nil {
		t.Fatalf("find deploy/test/disk.sh: %v (run this benchmark in a clone of colod)", err)
	}
	cmd := exec.CommandContext(t.Context(), filepath.Join(strings.TrimSpace(string(top)), "deploy/test/disk.sh"), "services")
	cmd.Stderr = os.Stderr
	dir, err := cmd.Output()
	if err != nil {
		t.Fatalf("make the guest's disk: %v", err)
	}
	return strings.TrimSpace(string(dir))
}

// rounds lets each of the three modes come first once.
const rounds = 3

// measureSystems boots one guest for some systems that differ only in their mode. They take turns
// for each load, because the speed of a shared machine changes within minutes. The order rotates,
// because the first one finds the guest's caches cold.
func (r *runner) measureSystems(t *rig.TB, opt lab.Options, group ...string) {
	group = slices.DeleteFunc(group, func(system string) bool { return !r.wants(system) })
	if len(group) == 0 {
		return
	}
	boot := group[0]
	if boot == epoch || boot == adaptive {
		boot = lockstep // the secondary's daemon keeps this mode, for the takeovers
	}
	g := bootGuest(t, opt, r.disk, boot)
	for round := range r.RoundsOr(rounds, 1) {
		for _, l := range r.loads {
			for turn := range group {
				system := group[(round+turn)%len(group)]
				g.changeMode(t, system)
				r.measureLoad(t, g, system, l)
			}
		}
		if r.Save != nil {
			t.Must(r.Save([]*report.Result{r.summarize()}))
		}
	}
	for _, system := range group {
		if (system == base || system == lockstep) && r.Wants(takeoverCase) {
			g.changeMode(t, system)
			r.measureTakeovers(t, g, system)
		}
	}
	t.Must(vmlab.Down(g.Lab))
}

// Figures of a load.
const (
	rate        = "operations"
	meanWait    = "mean wait"
	medianWait  = "median wait"
	longWait    = "p99 wait"
	failed      = "failed"
	checkpoints = "checkpoints per 100 operations"
	differences = "of them for a difference"
	paused      = "guest is paused"
	pausedEach  = "paused per operation"
	meanPause   = "mean pause"
	meanLength  = "mean length of a checkpoint"
	lostEach    = "lost per operation: paused or without work"
)

// warmUp lets an emulated guest translate the service's code.
const warmUp = 2 * time.Second

func (r *runner) measureLoad(t *rig.TB, g *guest, system string, l load) {
	warmed := time.Now()
	warm, err := g.runClients(t, l.name, warmUp)
	if errors.Is(err, errNoOperation) { // the logins took the whole run, and pgbench then does not print their time
		warm.setup, err = time.Since(warmed), nil
	}
	t.Must(err)
	// pgbench counts its logins as a part of its time, and in epochs they can take all of it.
	length := max((r.EachOr(15*time.Second, 4*time.Second) + warm.setup).Truncate(time.Second), time.Second)
	vCPU, began := g.findProcessor(t), time.Now()
	var o outcome
	lost, err := vCPU.measureLoss(func() {
		o, err = g.runClients(t, l.name, length)
		t.Must(err)
	})
	t.Must(err)
	began, length = began.Add(o.setup), length-o.setup
	took, n := time.Since(began), float64(len(o.waits))
	if len(o.bad) > 0 && !l.datagrams {
		t.Errorf("%s, %s: %d operations failed, the first: %s", l.name, system, len(o.bad), o.bad[0])
	}
	add := r.adder(l.title, system)
	add(rate, "/s", "more", n/length.Seconds())
	add(meanWait, "ms", "less", sum(o.waits)/n)
	add(medianWait, "ms", "less", report.Median(o.waits))
	add(longWait, "ms", "less", report.Percentile(o.waits, 99))
	add(failed, "", "less", float64(len(o.bad)))
	var c cost
	if system != native {
		c = g.costSince(t, began)
		add(checkpoints, "", "less", 100*float64(c.checkpoints)/n)
		add(differences, "", "less", 100*float64(c.differences)/n)
		add(paused, "%", "less", 100*c.paused.Seconds()/took.Seconds())
		add(pausedEach, "ms", "less", 1000*c.paused.Seconds()/n)
	}
	if c.checkpoints > 0 {
		add(meanPause, "ms", "less", 1000*c.paused.Seconds()/float64(c.checkpoints))
		add(meanLength, "ms", "less", 1000*(c.paused+c.ahead).Seconds()/float64(c.checkpoints))
	}
	if !l.paced { // else the guest waits for its clients by design
		add(lostEach, "ms", "less", 1000*lost.Seconds()/n)
	}
	t.Logf("%s, %s: %.0f operations, median %.1f ms, %d failed; %d checkpoints (%d for a difference), paused %s, lost %s", l.name, system, n,
		report.Median(o.waits), len(o.bad), c.checkpoints, c.differences, c.paused.Round(time.Millisecond), lost.Round(time.Millisecond))
}

// adder returns the function that records a system's figures of a case.
func (r *runner) adder(title, system string) func(figure, unit, better string, value float64) {
	if r.sheets[title] == nil {
		r.sheets[title] = report.NewSheet(title, systems...)
	}
	return func(figure, unit, better string, value float64) {
		r.sheets[title].Add(system, figure, unit, better, value)
	}
}

func sum(values []float64) (total float64) {
	for _, v := range values {
		total += v
	}
	return total
}
