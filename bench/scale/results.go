package scale

import (
	"cmp"
	"fmt"
	"math"
	"slices"
	"strings"

	"colod/bench/internal/ratio"
	"colod/bench/report"
)

// figure is a column of a table. Of all of them but the rates, less is better.
type figure struct{ name, unit string }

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
	accel    string // of the guests
	lines    []line // in the order of the plan
	outcomes map[line]*outcome
}

func newResults(sessions []session, p programs) *results {
	r := &results{programs: p, outcomes: map[line]*outcome{}}
	for _, s := range sessions {
		for _, row := range s.rows {
			l := line{row.table, s.title(row), s.system}
			r.lines = append(r.lines, l)
			r.outcomes[l] = &outcome{sheet: report.NewSheet(l.title, p.label(s.system))}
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
		better := "less"
		if strings.HasSuffix(m.figure.unit, "/s") {
			better = "more"
		}
		for _, v := range m.values {
			o.sheet.Add(r.programs.label(s.system), m.figure.name, m.figure.unit, better, math.Round(v*1000)/1000)
		}
	}
}

func (r *results) fail(s session, row row, why string) { r.of(s, row).failed = why }

// tables are the results so far. Each has all lines of the plan, also those that are not measured yet.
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
			t.goals(goalSetter{res, r.programs})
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
			sys.Rounds, sys.Failed = o.rounds, o.failed
			c.Systems = append(c.Systems, sys)
		}
	}
	return c
}

// goalSetter adds goals to a result.
type goalSetter struct {
	res      *report.Result
	programs programs
}

// value is a figure of a line. It is NaN unless the line was measured without a failure, and
// planned tells whether the run has the line at all.
func (g goalSetter) value(title string, s system, f figure, of func(report.Figure) float64) (v float64, planned bool) {
	for _, c := range g.res.Cases {
		for _, sys := range c.Systems {
			if c.Name != title || sys.Name != g.programs.label(s) {
				continue
			}
			if found, ok := g.res.Find(title, sys.Name, f.name); ok && sys.Failed == "" {
				return of(found), true
			}
			return math.NaN(), true
		}
	}
	return 0, false
}

func least(f report.Figure) float64   { return f.Min }
func worst(f report.Figure) float64   { return f.Max }
func typical(f report.Figure) float64 { return f.Median }

// atMost wants that no round of colod exceeds a bound.
func (g goalSetter) atMost(title string, f figure, want float64) {
	if v, planned := g.value(title, current, f, worst); planned {
		g.add(title+": "+f.name, want, v, f.unit)
		if f == wireShare {
			ratio.MarkLast(g.res, g.countRounds(title, current))
		}
	}
}

// yardstick is the last release whose primary waits for the secondary in each checkpoint.
const yardstick = "0011e8a6"

// wantGain wants that a figure falls from was, which is the yardstick's on slow processors, to want.
// Beside that release the ratio counts, so that a faster machine reaches no goal.
func (g goalSetter) wantGain(title, what string, f figure, of func(report.Figure) float64, was, want float64) {
	title = rowTitle(title, 1)
	ours, planned := g.value(title, current, f, of)
	if theirs, beside := g.value(title, base, f, of); planned && beside && g.programs.baseName == yardstick {
		g.add(title+": "+what+", of "+yardstick, want/was, ours/theirs, "times")
		ratio.MarkLast(g.res, min(g.countRounds(title, current), g.countRounds(title, base)))
	} else if planned {
		g.add(title+": "+what, want, ours, f.unit)
	}
}

// wantNoWorse wants that colod's median is at most that of the earlier release, if the run has one.
func (g goalSetter) wantNoWorse(title string, f figure) {
	g.ratioAtMost(title+": "+f.name+", of "+g.programs.baseName, title, f, title, base, 1)
}

// findWorstCase returns the title whose median is highest in relation to the earlier release's, or one that has failed.
func (g goalSetter) findWorstCase(f figure) string {
	computeGain := func(c report.Case) float64 {
		ours, _ := g.value(c.Name, current, f, typical)
		theirs, _ := g.value(c.Name, base, f, typical)
		return theirs / ours
	}
	return slices.MinFunc(g.res.Cases, func(a, b report.Case) int { return cmp.Compare(computeGain(a), computeGain(b)) }).Name // NaN is the least
}

// ratioAtMost wants that colod's median is at most so many times that of another line.
func (g goalSetter) ratioAtMost(text, title string, f figure, otherTitle string, other system, want float64) {
	ours, planned := g.value(title, current, f, typical)
	theirs, plannedToo := g.value(otherTitle, other, f, typical)
	if planned && plannedToo {
		g.add(text, want, ours/theirs, "times")
		ratio.MarkLast(g.res, min(g.countRounds(title, current), g.countRounds(otherTitle, other)))
	}
}

func (g goalSetter) countRounds(title string, s system) int {
	for _, c := range g.res.Cases {
		for _, sys := range c.Systems {
			if c.Name == title && sys.Name == g.programs.label(s) {
				return sys.Rounds
			}
		}
	}
	return 0
}

func (g goalSetter) add(text string, want, got float64, unit string) {
	if math.IsNaN(got) || math.IsInf(got, 0) {
		g.res.Goals = append(g.res.Goals, report.Goal{Text: text, Want: want, Unit: unit, Most: true, Unknown: true})
		return
	}
	g.res.AtMost(text, want, got, unit)
}
