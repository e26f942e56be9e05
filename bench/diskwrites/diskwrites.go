// Package diskwrites measures what protection costs a VM that has large disks and writes to them.
//
// One sync on each host and the secondary's main loop bound the synced writes, and the processors
// bound the bulk writes. Even direct I/O ends in the machine's page cache, because the hosts' file
// systems are on loop devices.
package diskwrites

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/deploy/lab"
)

// Benchmark is registered in bench/cmd/bench.
var Benchmark = rig.Benchmark{
	Name: "disk-writes", What: "large disks, bulk writes and a database's scattered writes",
	Peer:  "an earlier release, an unprotected VM and QEMU's own block replication",
	Cases: func() []string { return loads }, Run: run,
}

// The systems, by the names that -system takes. native is a VM without colod, qemu is QEMU's own
// COLO, base is an earlier release of colod, and current is this tree.
const (
	native  = "native"
	qemu    = "qemu"
	careful = "qemu-250" // QEMU's own COLO with the interval rig.CarefulPeriod
	base    = "base"
	current = "colod"
)

// The loads, by the names that -case takes. The first two measure an idle VM's pauses, and what its
// hosts write. scattered is a database's small synced writes. The bulk loads write with O_DIRECT or
// through the VM's page cache. reprotect is a takeover under writes.
const (
	idlePause  = "idle-pause"
	idleWrites = "idle-writes"
	scattered  = "scattered"
	bulkDirect = "bulk-direct"
	bulkCached = "bulk-cached"
	reprotect  = "reprotect"
)

var (
	systems = []string{native, qemu, careful, base, current}
	loads   = []string{idlePause, idleWrites, scattered, bulkDirect, bulkCached, reprotect}
)

// fileSystem is that of the hosts. The images are raw.
const fileSystem = "ext4"

// plan is what a run measures.
type plan struct{ systems, loads []string }

// makePlan reads -system and -case. For each, none means all.
func makePlan(o rig.Options) (plan, error) {
	choose := func(all []string, words string) []string {
		named := slices.DeleteFunc(slices.Clone(all), func(w string) bool { return !slices.Contains(strings.Split(words, ","), w) })
		if len(named) == 0 {
			return all
		}
		return named
	}
	for name := range strings.SplitSeq(o.System, ",") {
		if o.System != "" && !slices.Contains(systems, name) {
			return plan{}, fmt.Errorf("no system %q: want some of %s", name, strings.Join(systems, ", "))
		}
	}
	p := plan{systems: choose(systems, o.System), loads: choose(loads, o.Case)}
	if o.Quick && o.System == "" {
		p.systems = []string{current}
	}
	return p, nil
}

func (p plan) has(load string) bool { return slices.Contains(p.loads, load) }

// runner measures one lab after the other: two processors carry only one protected VM.
type runner struct {
	rig.Options
	plan
	program, baseProgram, baseName string

	template string // the image that the written disk starts as
	sheets   map[string]*report.Sheet
	titles   []string // of the sheets, in the order of their first figures
	failures []report.System
}

func run(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	p, err := makePlan(o)
	if err != nil {
		return nil, err
	}
	r := &runner{Options: o, plan: p, baseName: cmp.Or(o.Base, lab.BaseRelease), sheets: map[string]*report.Sheet{}}
	err = rig.Run(ctx, "disk-writes", o.Log, func(t *rig.TB) {
		t.Must(vmlab.Sweep(ctx, o.Log))
		r.program = vmlab.Program(t)
		if slices.Contains(p.systems, base) {
			r.baseProgram, r.baseName = rig.FindRelease(t, r.baseName)
		}
		isWritten := slices.ContainsFunc(p.loads, isForAll)
		if isWritten || p.has(reprotect) {
			r.template = r.makeTemplate(t)
		}
		for _, system := range p.systems {
			if isWritten || p.has(reprotect) && isColod(system) {
				r.runLab(ctx, system, "writes", func(t *rig.TB) { r.measureWrites(t, system) })
			}
		}
		for _, system := range p.systems {
			if p.has(idlePause) && system != native && system != careful { // these checkpoints are requested, so no interval matters
				r.measurePauses(ctx, system)
			}
		}
		for _, system := range p.systems {
			if p.has(idleWrites) && isColod(system) { // the others have no daemon that writes
				r.runLab(ctx, system, "idle", func(t *rig.TB) { r.measureIdleWrites(t, system) })
			}
		}
	})
	if err != nil {
		return nil, err
	}
	return []*report.Result{r.summarize()}, nil
}

func isColod(system string) bool { return system == base || system == current }

// isForAll reports whether a load writes, and needs no colod.
func isForAll(load string) bool { return load != idlePause && load != idleWrites && load != reprotect }

// runLab keeps a failure for the result, so that it does not take the other labs' figures away.
func (r *runner) runLab(ctx context.Context, system, what string, measure func(*rig.TB)) {
	if ctx.Err() != nil {
		return
	}
	if err := rig.Run(ctx, system+", "+what, r.Log, measure); err != nil {
		r.Log("%v", err)
		r.failures = append(r.failures, report.System{Name: system, Failed: err.Error()})
	}
	if r.Save != nil {
		if err := r.Save([]*report.Result{r.summarize()}); err != nil {
			r.Log("%v", err)
		}
	}
}

// add records a system's value of a figure in this round.
func (r *runner) add(title, system string, f figure, value float64) {
	if r.sheets[title] == nil {
		order := r.systems
		if f.protectedOnly { // the first system is the reference of the ratios
			order = slices.DeleteFunc(slices.Clone(order), func(s string) bool { return s == native || s == careful || s == qemu && f.colodOnly })
		}
		r.sheets[title], r.titles = report.NewSheet(title, order...), append(r.titles, title)
	}
	r.sheets[title].Add(system, f.name, f.unit, f.better, value)
	r.Log("%s, %s: %s %.2f %s", system, title, f.name, value, f.unit)
}

// choose returns the amount of a full run, or of a quick one.
func (r *runner) choose(full, quick int64) int64 {
	if r.Quick {
		return quick
	}
	return full
}
