// Package services measures what protection costs Debian's own servers, with their own clients.
package services

import (
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/deploy/lab"
)

// Benchmark is registered in bench/cmd/bench.
var Benchmark = rig.Benchmark{
	Name: "services", What: "Debian's servers with their own clients", Peer: "an unprotected guest",
	Cases: caseNames, Run: run,
}

// The systems, by the names that -system takes. native is a VM without colod. The last two are the
// modes of this version.
const (
	native   = "native"
	base     = "base" // an earlier release in lockstep. Further releases of -base are called "base NAME"
	lockstep = "lockstep"
	epoch    = "epoch"
)

// TwoAtOnce is the system of two unprotected VMs that do the same work at once. One of them is the
// VM of the system native.
const TwoAtOnce = "two-at-once"

var systems = []string{native, TwoAtOnce, base, lockstep, epoch}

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

// ListLoadsWithRate is like ListLoads, but leaves out the paced loads.
func ListLoadsWithRate(yield func(name, title string) bool) {
	for _, l := range loads {
		if !l.paced && !yield(l.name, l.title) {
			return
		}
	}
}

// MeasureLoads is the report's part: short rounds of all loads.
func MeasureLoads(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	o.Case, o.Each = strings.Join(caseNames()[:len(loads)], ","), o.EachOr(5*time.Second, 3*time.Second)
	return run(ctx, o)
}

type runner struct {
	rig.Options
	loads   []load
	systems []string                 // the systems that have a VM
	sheets  map[string]*report.Sheet // by title
}

func run(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	chosen, err := chooseSystems(o)
	if err != nil {
		return nil, err
	}
	r := &runner{Options: o, sheets: map[string]*report.Sheet{}}
	r.loads = slices.DeleteFunc(slices.Clone(loads), func(l load) bool { return !o.Wants(l.name) })
	if !slices.ContainsFunc(r.loads, func(l load) bool { return !l.paced }) {
		chosen = slices.DeleteFunc(chosen, func(system string) bool { return system == TwoAtOnce })
	}
	err = rig.Run(ctx, "services", o.Log, func(t *rig.TB) {
		t.Must(vmlab.Sweep(ctx, o.Log))
		disk, program := makeDisk(t), vmlab.Program(t)
		var vms []*vm
		boot := func(system string, releases map[string]string) {
			g := bootVM(t, lab.Options{Program: program, Releases: releases}, disk, system)
			g.openSwitch(t)
			g.setIdle(t, true)
			vms, r.systems = append(vms, g), append(r.systems, system)
		}
		for _, system := range chosen {
			if system != base {
				boot(system, nil)
				continue
			}
			for i, asked := range strings.Split(o.Base, ",") {
				old, name := rig.FindRelease(t, asked)
				if i > 0 {
					system = base + " " + name
				}
				boot(system, map[string]string{lab.HostA: old, lab.HostB: old})
			}
		}
		r.measureInTurns(t, vms)
		for _, g := range vms {
			if g.isProtected() && r.Wants(takeoverCase) {
				g.setIdle(t, false)
				r.measureTakeovers(t, g)
				t.Must(vmlab.Down(g.Lab))
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return []*report.Result{r.summarize()}, nil
}

// chooseSystems returns those of -system, which are separated by commas, or the usual ones.
func chooseSystems(o rig.Options) ([]string, error) {
	switch {
	case o.System != "":
	case o.Quick:
		return []string{lockstep}, nil
	case o.Base != "":
		return []string{native, TwoAtOnce, base, lockstep}, nil
	default:
		return []string{native, TwoAtOnce, lockstep}, nil
	}
	chosen := strings.Split(o.System, ",")
	for _, system := range chosen {
		if !slices.Contains(systems, system) {
			return nil, fmt.Errorf("no system %q: want some of %v", system, systems)
		}
	}
	if slices.Contains(chosen, TwoAtOnce) && !slices.Contains(chosen, native) {
		return nil, fmt.Errorf("the system %s uses the VM of %s: add %[2]s to -system", TwoAtOnce, native)
	}
	return chosen, nil
}

// makeDisk returns the directory with the VM's disk. The first run makes it.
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

const rounds = 3

// measureInTurns loads one system at a time, while the others are idle. They take turns for each
// load, because the speed of a shared machine changes within minutes. The order rotates with the
// rounds.
func (r *runner) measureInTurns(t *rig.TB, vms []*vm) {
	for round := range r.RoundsOr(rounds, 1) {
		for _, l := range r.loads {
			r.measureRound(t, vms, l, round)
		}
		if r.Save != nil {
			t.Must(r.Save([]*report.Result{r.summarize()}))
		}
	}
}

// measureRound gives each system one turn with a load.
func (r *runner) measureRound(t *rig.TB, vms []*vm, l load, round int) {
	rates := map[string]float64{} // of many clients, by system
	for turn := range vms {
		g := vms[(round+turn)%len(vms)]
		if g.system == TwoAtOnce {
			if !l.paced {
				rates[g.system] = r.measureTwoAtOnce(t, l, vms[slices.Index(r.systems, native)], g)
			}
			continue
		}
		g.setIdle(t, false)
		for _, clients := range l.listClients() {
			if rate := r.measureLoad(t, g, l, clients); clients > 1 {
				rates[g.system] = rate
			}
		}
		g.setIdle(t, true)
	}
	r.addShares(l, rates)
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

	loneRate = "operations of one client"
	loneWait = "mean wait of one client"
	manyRate = "operations of many clients"
)

// prepareRun warms a load up, and returns for how long its clients must run.
func (r *runner) prepareRun(t *rig.TB, g *vm, l load, clients int) time.Duration {
	// pgbench counts its logins as a part of its time, and in epochs they can take all of it.
	return max((r.EachOr(15*time.Second, 4*time.Second) + g.warmUp(t, l, clients)).Truncate(time.Second), time.Second)
}

// checkOutcome fails the run if operations have failed that must not.
func checkOutcome(t *rig.TB, l load, system string, o outcome) {
	if len(o.bad) > 0 && !l.datagrams {
		t.Errorf("%s, %s: %d operations failed, the first: %s", l.name, system, len(o.bad), o.bad[0])
	}
}

// measureLoad records the figures of one run, and returns its operations per second.
func (r *runner) measureLoad(t *rig.TB, g *vm, l load, clients int) float64 {
	system, length := g.system, r.prepareRun(t, g, l, clients)
	vCPU, began := g.findProcessor(t), time.Now()
	var o outcome
	lost, err := vCPU.measureLoss(func() {
		var err error
		o, err = g.runClients(t, l.name, clients, length)
		t.Must(err)
	})
	t.Must(err)
	began = began.Add(o.setup)
	took, n, perSecond := time.Since(began), float64(len(o.waits)), o.computeRate(length)
	checkOutcome(t, l, system, o)
	add := r.adder(l.title, system)
	if !l.paced && clients == 1 {
		add(loneRate, "/s", "more", perSecond)
		add(loneWait, "ms", "less", sum(o.waits)/n)
	} else if !l.paced {
		add(manyRate, "/s", "more", perSecond)
	}
	if clients != l.clients {
		return perSecond
	}
	add(rate, "/s", "more", perSecond)
	add(meanWait, "ms", "less", sum(o.waits)/n)
	add(medianWait, "ms", "less", report.Median(o.waits))
	add(longWait, "ms", "less", report.Percentile(o.waits, 99))
	add(failed, "", "less", float64(len(o.bad)))
	var c cost
	if g.isProtected() {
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
	if !l.paced { // else the VM waits for its clients by design
		add(lostEach, "ms", "less", 1000*lost.Seconds()/n)
	}
	t.Logf("%s, %s: %.0f operations, median %.1f ms, %d failed; %d checkpoints (%d for a difference), paused %s, lost %s", l.name, system, n,
		report.Median(o.waits), len(o.bad), c.checkpoints, c.differences, c.paused.Round(time.Millisecond), lost.Round(time.Millisecond))
	return perSecond
}

// adder returns the function that records a system's figures of a case.
func (r *runner) adder(title, system string) func(figure, unit, better string, value float64) {
	if r.sheets[title] == nil {
		r.sheets[title] = report.NewSheet(title, r.systems...)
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
