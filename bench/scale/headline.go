package scale

import (
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"colod/bench/passes"
	"colod/bench/report"
	"colod/bench/rig"
)

// This file runs the headline benchmark: a few rows, in short passes in which the systems take
// turns. A row is one figure (headline_rows.go), and a pass measures each row once for each system.
// The systems are colod and its peers, such as QEMU's own COLO. A session is one boot of a VM under
// one system (scale.go).

// ListHeadlineRows returns the names that Options.Case takes for the headline benchmark.
func ListHeadlineRows() (names []string) {
	for _, b := range listHeadlineBoots() {
		for _, r := range b.rows {
			names = append(names, r.name)
		}
	}
	return names
}

// headlinePlan is what each pass measures.
type headlinePlan struct {
	boots   []headlineBoot
	systems []system // colod is the first
}

// planHeadline reads the rows from Options.Case, and colod's peers from Options.System.
func planHeadline(o rig.Options) (p headlinePlan, err error) {
	for name := range strings.SplitSeq(o.Case, ",") {
		if o.Case != "" && !slices.Contains(ListHeadlineRows(), name) {
			return p, fmt.Errorf("no row %q: want some of %s", name, strings.Join(ListHeadlineRows(), ", "))
		}
	}
	known, asked := []system{current, qemu, base, native}, []system{qemu, native}
	if o.System != "" {
		asked = nil
		for name := range strings.SplitSeq(o.System, ",") {
			if asked = append(asked, system(name)); !slices.Contains(known, system(name)) {
				return p, fmt.Errorf("no system %q: want some of %v", name, known)
			}
		}
	}
	if o.Base != "" {
		asked = append(asked, base)
	}
	for _, b := range listHeadlineBoots() {
		if b.rows = slices.DeleteFunc(b.rows, func(r headlineRow) bool { return !o.Wants(r.name) }); len(b.rows) > 0 {
			p.boots = append(p.boots, b)
		}
	}
	for _, s := range known {
		hasRows := slices.ContainsFunc(p.boots, func(b headlineBoot) bool { return len(b.makeSession(s).rows) > 0 })
		if s == current || hasRows && slices.Contains(asked, s) {
			p.systems = append(p.systems, s)
		}
	}
	return p, nil
}

func (r headlineRow) findRow(s system) (row, bool) {
	if s == base {
		s = current
	}
	found, ok := r.rows[s]
	found.name = r.name
	return found, ok
}

func (b headlineBoot) makeSession(sys system) session {
	s := b.session
	s.system, s.rounds, s.lab.SMP = sys, 1, 1
	for _, r := range b.rows {
		if found, ok := r.findRow(sys); ok {
			s.rows = append(s.rows, found)
		}
	}
	return s
}

// MeasureHeadline runs Options.Rounds passes, or as many as fit its time, and repeats disturbed
// ones. After an interruption it returns the passes that were finished, together with the error.
func MeasureHeadline(ctx context.Context, o rig.Options) (*passes.Run, error) {
	run := &passes.Run{Start: time.Now().UTC(), Machine: report.ThisMachine(), Wanted: max(o.Rounds, 1)}
	plan, err := planHeadline(o)
	if err != nil {
		return run, err
	}
	for _, s := range plan.systems {
		run.Systems = append(run.Systems, labels[s])
	}
	for _, b := range plan.boots {
		for _, r := range b.rows {
			run.Rows = append(run.Rows, passes.Row{Name: r.name, Title: r.title, Unit: r.figure.unit, Better: r.figure.better})
		}
	}
	return run, rig.Run(ctx, "headline", o.Log, func(t *rig.TB) {
		t.Must(adoptOrphans())
		r := newRunner(t, o, slices.Contains(plan.systems, base))
		run.Programs, run.Base = r.programs.computeDigest(t), r.programs.baseName
		for began := time.Now(); run.NeedsPass(); {
			pass := r.runPass(t, plan, len(run.Passes))
			run.Passes = append(run.Passes, pass)
			run.Seconds, run.Machine.LoadTo = math.Round(time.Since(run.Start).Seconds()), report.Load()
			each := time.Since(began) / time.Duration(len(run.Passes))
			if o.Rounds == 0 && !o.Quick {
				run.FitWanted(each)
			}
			verdict := "quiet"
			if pass.IsDisturbed() {
				verdict = "DISTURBED"
			}
			o.Log("pass %d was %s: other programs used %.2f processors. %d of %d quiet passes are done, and a pass takes %.0f s",
				len(run.Passes), verdict, pass.Others, run.CountQuiet(), run.Wanted, each.Seconds())
		}
	})
}

// runPass lets the systems take turns with each kind of VM, so that a ratio's two measurements are
// close in time. Only one lab runs at a time.
func (r *runner) runPass(t *rig.TB, plan headlinePlan, n int) (pass passes.Pass) {
	for _, b := range plan.boots {
		for _, sys := range passes.Rotate(plan.systems, n) {
			s := b.makeSession(sys)
			if len(s.rows) == 0 {
				continue
			}
			r.results = newResults([]session{s}, r.programs)
			finish := watchOthers()
			t.Must(r.runSession(t.Context(), s))
			t.Must(t.Context().Err())
			pass.Others = max(pass.Others, math.Round(1000*finish())/1000)
			b.collect(r.results, sys, &pass)
		}
	}
	return pass
}

// collect adds the outcome of one system's session to a pass.
func (b headlineBoot) collect(from *results, sys system, pass *passes.Pass) {
	for _, r := range b.rows {
		measured, ok := r.findRow(sys)
		if !ok {
			continue
		}
		line := from.caseOf(measured.table, measured.title).Systems[0]
		if line.Failed != "" {
			pass.Fail(r.name, line.Name, line.Failed)
			continue
		}
		for _, f := range line.Values {
			if f.Name == r.figure.name {
				pass.Record(r.name, line.Name, f.Median)
			}
		}
	}
}
