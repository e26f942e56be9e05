// Package scale measures how long clients wait for a VM that changes much memory, has much memory
// or has a large disk. It runs the daemons as they are shipped, beside QEMU's own COLO and, on
// request, beside an earlier release. It has the headline benchmark, and the report's first tables.
package scale

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/bench/vmlab"
	"colod/deploy/lab"
)

// Benchmark has the report's first tables. Its cases are their lines, and their names.
var Benchmark = rig.Benchmark{
	Name: "report", What: "waits, pauses and recovery of a VM", Peer: "QEMU's own COLO",
	Cases: caseNames, Run: run,
}

// system is what runs the VM.
type system string

// The systems, by the names that -system takes. current is this tree, qemu is QEMU's own COLO at
// its default interval, and native is a VM without protection.
const (
	current system = "colod"
	base    system = "base" // an earlier release
	qemu    system = "qemu"
	careful system = "qemu-250" // QEMU's own COLO with the interval rig.CarefulPeriod
	native  system = "native"
)

var systems = []system{current, base, qemu, careful, native}

func (s system) isColod() bool { return s == current || s == base }
func (s system) isQEMU() bool  { return s == qemu || s == careful }

// row is one line of a table for each system.
type row struct {
	name    string // for -case, without the number of processors
	table   *table
	title   string
	limit   time.Duration // of one round
	measure func(t *rig.TB, s *subject, add addFunc)
}

// addFunc records values of a figure.
type addFunc func(f figure, values ...float64)

// session is one boot of a VM, in which some rows are measured in turns.
type session struct {
	system  system
	rounds  int
	lab     lab.Options
	prepare func(t *rig.TB, s *session, dir string) // before the boot, with a directory that lasts for the run; may be nil
	warmUp  func(t *rig.TB, s *subject)             // after each boot; may be nil
	rows    []row
	used    int64 // bytes of memory that the VM writes before QEMU's own COLO copies it
	extra   bool  // it is not in the report, and runs only on request
}

func (s session) caseName(r row) string { return fmt.Sprintf("%s/%d", r.name, s.lab.SMP) }

func (s session) title(r row) string { return rowTitle(r.title, s.lab.SMP) }

// rowTitle names the number of processors, unless it is one.
func rowTitle(title string, smp int) string {
	if smp == 1 {
		return title
	}
	return fmt.Sprintf("%s, %d vCPU", title, smp)
}

func caseNames() (names []string) {
	for _, t := range tables {
		names = append(names, t.name)
	}
	for _, s := range plan(false) {
		for _, r := range s.rows {
			if !slices.Contains(names, s.caseName(r)) {
				names = append(names, s.caseName(r))
			}
		}
	}
	return names
}

// selectSessions leaves those of the plan that the options ask for.
func selectSessions(o rig.Options) (all []session, err error) {
	if o.System != "" && !slices.Contains(systems, system(o.System)) {
		return nil, fmt.Errorf("no system %q: want one of %v", o.System, systems)
	}
	usual := map[string]bool{} // the cases that the report has
	isWanted := func(s session, r row) bool {
		named := o.Case != "" && o.Wants(s.caseName(r))
		switch {
		case !s.extra:
			usual[s.caseName(r)] = true
			return named || o.Wants(r.table.name)
		case named && o.System != "":
			return true
		case s.system == base:
			return (o.Base != "" || system(o.System) == base) && (named || usual[s.caseName(r)] && o.Wants(r.table.name))
		}
		return named && !usual[s.caseName(r)]
	}
	for _, s := range plan(o.Quick) {
		s.rounds = o.RoundsOr(s.rounds, 1)
		s.rows = slices.DeleteFunc(slices.Clone(s.rows), func(r row) bool { return !isWanted(s, r) })
		if len(s.rows) > 0 && (o.System == "" || system(o.System) == s.system) {
			all = append(all, s)
		}
	}
	if len(all) == 0 {
		return nil, fmt.Errorf("case %s is not measured with the system %s", o.Case, o.System)
	}
	return all, nil
}

// runner carries a plan out.
type runner struct {
	rig.Options
	programs programs
	results  *results
	dir      string // on a disk, for images
}

// newRunner builds the programs, and makes a directory that lasts as long as t.
func newRunner(t *rig.TB, o rig.Options, needsBase bool) *runner {
	t.Must(vmlab.Sweep(t.Context(), o.Log))
	r := &runner{Options: o, programs: findPrograms(t, o.Base, needsBase)}
	var err error
	r.dir, err = os.MkdirTemp("/var/tmp", "colod-bench-") // /tmp may be in memory
	t.Must(err)
	t.Cleanup(func() { os.RemoveAll(r.dir) })
	return r
}

func run(ctx context.Context, o rig.Options) ([]*report.Result, error) {
	sessions, err := selectSessions(o)
	if err != nil {
		return nil, err
	}
	limited := ctx
	if o.Limit > 0 {
		var cancel context.CancelFunc
		limited, cancel = context.WithTimeout(ctx, o.Limit)
		defer cancel()
	}
	var r *runner
	err = rig.Run(ctx, "report", o.Log, func(t *rig.TB) {
		r = newRunner(t, o, slices.ContainsFunc(sessions, func(s session) bool { return s.system == base }))
		r.results = newResults(sessions, r.programs)
		for _, s := range sessions {
			t.Must(r.runSession(limited, s))
		}
	})
	if err != nil {
		return nil, err
	}
	return r.results.tables(), nil
}

// runSession measures the rows of a session. A row that fails is recorded as failed, and the others
// continue in a new lab, because its load may still run in this one.
func (r *runner) runSession(ctx context.Context, s session) error {
	for ctx.Err() == nil {
		pending := r.results.pending(s)
		if len(pending) == 0 {
			return nil
		}
		booted := false
		err := rig.Run(ctx, string(s.system), r.Log, func(t *rig.TB) {
			sub := r.boot(t, s)
			booted = true
			r.results.accel, _ = sub.lab.Accel()
			for ; len(pending) > 0; pending = r.results.pending(s) {
				if !r.runRow(t, s, pending[0], sub) {
					return
				}
			}
		})
		if err != nil && ctx.Err() == nil {
			r.Log("%v", err)
			if !booted {
				for _, row := range pending {
					r.results.fail(s, row, "the lab did not start: "+err.Error())
				}
			}
		}
		if r.Save != nil {
			if err := r.Save(r.results.tables()); err != nil {
				return err
			}
		}
	}
	return nil
}

// runRow measures one round, and reports whether the lab is still of use.
func (r *runner) runRow(t *rig.TB, s session, row row, sub *subject) bool {
	ctx, cancel := context.WithTimeout(t.Context(), row.limit)
	defer cancel()
	var round []sample
	err := rig.Run(ctx, s.caseName(row), r.Log, func(t *rig.TB) {
		row.measure(t, sub, func(f figure, values ...float64) { round = append(round, sample{f, values}) })
	})
	if t.Context().Err() != nil {
		return false
	}
	if err != nil {
		why := strings.TrimPrefix(err.Error(), s.caseName(row)+": ")
		if ctx.Err() != nil {
			why = fmt.Sprintf("not finished within %.0f s", row.limit.Seconds())
		}
		r.Log("%s, %s: FAILED: %s%s", s.caseName(row), s.system, why, sub.lab.Logs(15))
		r.results.fail(s, row, why)
		return false
	}
	r.Log("%s, %s: %s", s.caseName(row), s.system, describe(round))
	r.results.add(s, row, round)
	return !sub.isSpent
}
