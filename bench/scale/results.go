package scale

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"colod/bench/report"
	"colod/bench/rig"
)

// This file collects the measurements for the report's tables, and checks colod's goals, which are
// the bounds in tables.go. A session is one boot of a VM under one system, such as colod or QEMU's
// own COLO, and a row is a measurement in it (scale.go).

// figure is a column of a table.
type figure struct{ name, unit, better string }

// The values of figure.better.
const (
	less    = "less"
	more    = "more"
	neither = "" // it only explains another figure
)

// sample is what one round has measured of a figure.
type sample struct {
	figure figure
	values []float64
}

func listNames(figures []figure) (names []string) {
	for _, f := range figures {
		names = append(names, f.name)
	}
	return names
}

func describe(round []sample) string {
	var parts []string
	for _, s := range round {
		parts = append(parts, strings.TrimSpace(fmt.Sprintf("%s %.4g %s", s.figure.name, report.Median(s.values), s.figure.unit)))
	}
	return strings.Join(parts, ", ")
}

// line is a row of a table for one system.
type line struct {
	table  *table
	title  string
	system system
}

// outcome is what is known of a line so far.
type outcome struct {
	sheet  *report.Sheet
	rounds int
	failed string
}

// results collects the outcomes of a run.
type results struct {
	programs programs
	accel    string // the accelerator of the VMs
	lines    []line // in the order of the plan
	outcomes map[line]*outcome
}

func newResults(sessions []session, p programs) *results {
	r := &results{programs: p, outcomes: map[line]*outcome{}}
	for _, s := range sessions {
		for _, row := range s.rows {
			l := line{row.table, s.title(row), s.system}
			r.lines = append(r.lines, l)
			r.outcomes[l] = &outcome{sheet: report.NewSheet(l.title, labels[s.system])}
		}
	}
	return r
}

func (r *results) of(s session, row row) *outcome {
	return r.outcomes[line{row.table, s.title(row), s.system}]
}

// pending are the rows of a session that need another round, those with the fewest rounds first.
func (r *results) pending(s session) []row {
	rows := slices.DeleteFunc(slices.Clone(s.rows), func(row row) bool {
		o := r.of(s, row)
		return o.failed != "" || o.rounds >= s.rounds
	})
	slices.SortStableFunc(rows, func(a, b row) int { return r.of(s, a).rounds - r.of(s, b).rounds })
	return rows
}

func (r *results) add(s session, row row, round []sample) {
	o := r.of(s, row)
	o.rounds++
	for _, m := range round {
		for _, v := range m.values {
			o.sheet.Add(labels[s.system], m.figure.name, m.figure.unit, m.figure.better, math.Round(v*1000)/1000)
		}
	}
}

func (r *results) fail(s session, row row, why string) { r.of(s, row).failed = why }

// tables are the results so far. Each has all lines of the plan, also those that are not measured
// yet.
func (r *results) tables() (all []*report.Result) {
	for i, t := range tables {
		res := &report.Result{Name: t.name, Title: t.title, How: t.how, Columns: listNames(t.columns), Table: i + 1}
		for _, l := range r.lines {
			if l.table == t && !slices.ContainsFunc(res.Cases, func(c report.Case) bool { return c.Name == l.title }) {
				res.Cases = append(res.Cases, r.caseOf(t, l.title))
			}
		}
		if len(res.Cases) == 0 {
			continue
		}
		if i == 0 {
			res.Preface = preface(r.programs, r.accel)
		}
		if t.goals != nil {
			t.goals(goalSetter{res})
		}
		all = append(all, res)
	}
	return all
}

func (r *results) caseOf(t *table, title string) report.Case {
	c := report.Case{Name: title}
	for _, s := range systems {
		if o := r.outcomes[line{t, title, s}]; o != nil {
			sys := o.sheet.Case().Systems[0]
			sys.Rounds, sys.Failed = o.rounds, cmp.Or(o.failed, t.checkFloors(title, sys))
			c.Systems = append(c.Systems, sys)
		}
	}
	return c
}

// goalSetter adds goals to a result.
type goalSetter struct{ res *report.Result }

// findLine returns colod's line with a title, or nil if the run has none.
func (g goalSetter) findLine(title string) *report.System {
	for _, c := range g.res.Cases {
		for _, sys := range c.Systems {
			if c.Name == title && sys.Name == labels[current] {
				return &sys
			}
		}
	}
	return nil
}

// value is a figure of colod's line. It is NaN unless the line was measured without a failure, and
// planned tells whether the run has the line at all.
func (g goalSetter) value(title string, f figure, of func(report.Figure) float64) (v float64, planned bool) {
	line := g.findLine(title)
	if found, ok := g.res.Find(title, labels[current], f.name); ok && line.Failed == "" {
		return of(found), true
	}
	return math.NaN(), line != nil
}

func least(f report.Figure) float64   { return f.Min }
func worst(f report.Figure) float64   { return f.Max }
func typical(f report.Figure) float64 { return f.Median }

// atMost wants that no round of colod exceeds a bound.
func (g goalSetter) atMost(title string, f figure, want float64) {
	g.limit(title, f.name, f, worst, want)
}

// limit wants that one of colod's values of a figure is at most want. what names that value.
func (g goalSetter) limit(title, what string, f figure, of func(report.Figure) float64, want float64) {
	if v, planned := g.value(title, f, of); planned {
		g.add(title+": "+what, 0, want, v, f.unit)
		if f == wireShare {
			rig.MarkRatio(g.res, g.findLine(title).Rounds)
		}
	}
}

// ratioAtMost wants that colod's median is so many times that of another of its lines, at most.
// A ratio below the inverse is the machine's spread, and says nothing about the bound.
func (g goalSetter) ratioAtMost(text, title string, f figure, otherTitle string, want float64) {
	ours, planned := g.value(title, f, typical)
	theirs, plannedToo := g.value(otherTitle, f, typical)
	if planned && plannedToo {
		g.add(text, 1/want, want, ours/theirs, "times")
		rig.MarkRatio(g.res, min(g.findLine(title).Rounds, g.findLine(otherTitle).Rounds))
	}
}

func (g goalSetter) add(text string, least, want, got float64, unit string) {
	if math.IsNaN(got) || math.IsInf(got, 0) {
		g.res.Goals = append(g.res.Goals, report.Goal{Text: text, Want: want, Unit: unit, Most: true, Unknown: true})
		return
	}
	g.res.AtMost(text, want, got, unit)
	rig.CheckFloor(g.res, least)
}
