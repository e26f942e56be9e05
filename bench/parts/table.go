package parts

import (
	"slices"
	"strings"

	"colod/bench/report"
)

// table picks a few of a benchmark's many figures for bench/REPORT.md. A system is what was
// measured, such as colod or QEMU's own COLO, and a goal is a bound that colod should meet.
type table struct {
	place       int // in the report, counted from firstTable
	name, title string
	how         string
	systems     []system
	rows        []row
	shown       []string // the columns of the report; nil for all. The results have all
	goals       []goal
}

// firstTable follows those of package scale.
const firstTable = 10

// system has a name in the benchmark's results, and a label in the report.
type system struct{ name, label string }

// row becomes a line for each system.
type row struct {
	title string
	cells []cell
}

// cell says which figure a column shows. casePrefix is how the name of its case begins.
type cell struct{ column, casePrefix, figure string }

// goal gives a shorter text to the benchmark's goal whose text has all these pieces. What is wanted
// stays the benchmark's.
type goal struct {
	text   string
	pieces []string
}

// fill returns the table with the figures that the results have.
func (t table) fill(results []*report.Result) *report.Result {
	out := &report.Result{Name: t.name, Title: t.title, How: []string{t.how}, Columns: t.shown, Table: firstTable + t.place}
	for _, r := range t.rows {
		c := report.Case{Name: r.title}
		for _, s := range t.systems {
			if line := r.fillLine(results, s); line.Rounds > 0 || s != earlier && s != twoAtOnce {
				c.Systems = append(c.Systems, line)
			}
		}
		out.Cases = append(out.Cases, c)
	}
	for _, want := range t.goals {
		g := want.find(results)
		g.Text = want.text
		out.Goals = append(out.Goals, g)
	}
	return out
}

// find returns an unknown goal if the benchmark has not come so far, so that a failure hides none.
func (want goal) find(results []*report.Result) report.Goal {
	for _, r := range results {
		for _, g := range r.Goals {
			if !slices.ContainsFunc(want.pieces, func(piece string) bool { return !strings.Contains(g.Text, piece) }) {
				return g
			}
		}
	}
	return report.Goal{Unknown: true}
}

// fillLine counts as many rounds as the figure with the fewest has.
func (r row) fillLine(results []*report.Result, s system) report.System {
	line := report.System{Name: s.label}
	for _, c := range r.cells {
		if f, ok := c.find(results, s.name); ok {
			if len(line.Values) == 0 || len(f.Rounds) < line.Rounds {
				line.Rounds = len(f.Rounds)
			}
			f.Name = c.column
			line.Values = append(line.Values, f)
		}
	}
	return line
}

func (c cell) find(results []*report.Result, system string) (report.Figure, bool) {
	for _, r := range results {
		for _, have := range r.Cases {
			if strings.HasPrefix(have.Name, c.casePrefix) {
				return r.Find(have.Name, system, c.figure)
			}
		}
	}
	return report.Figure{}, false
}
