package report

import (
	"fmt"
	"strconv"
	"strings"
)

// This file writes the missed and the reached goals into the benchmarks' report. A Goal is a bound
// that a measured figure should meet (report.go).

// isMissed also counts a goal that has no figure, or too few rounds.
func (g Goal) isMissed() bool { return !g.Reached || g.Unknown || g.hasTooFewRounds() }

func (g Goal) hasTooFewRounds() bool { return g.Rounds > 0 && g.Rounds < leastRounds }

// countGoals returns how many goals are missed, and how many there are.
func countGoals(results []*Result) (missed, all int) {
	for _, r := range results {
		for _, g := range r.Goals {
			if all++; g.isMissed() {
				missed++
			}
		}
	}
	return missed, all
}

// writeMissedGoals writes one table for all results, which opens the report.
func writeMissedGoals(b *strings.Builder, results []*Result) {
	missed, all := countGoals(results)
	if missed == 0 {
		return
	}
	fmt.Fprintf(b, "\n**Missed goals: %d of %d.** The others follow their tables.\n", missed, all)
	b.WriteString("\n| benchmark | missed goal | wanted | measured |\n|---|---|---|---|\n")
	for _, r := range results {
		link := fmt.Sprintf("[%s](#%s)", r.Name, anchor(r.Title))
		for _, g := range r.Goals {
			if !g.isMissed() {
				continue
			}
			bound, got := g.Bound(), g.formatGot()
			switch {
			case g.Unknown && g.Want == 0: // its benchmark has failed, and has not said what it wants
				bound, got = "", "nothing"
			case g.Unknown:
				got = "nothing"
			case g.hasTooFewRounds():
				got = "too few rounds"
			}
			fmt.Fprintf(b, "| %s | %s | %s | %s |\n", link, g.Text, bound, got)
			link = ""
		}
	}
}

// writeReachedGoals ends a result's section.
func (r *Result) writeReachedGoals(b *strings.Builder) {
	head := "\nGoals reached:\n\n"
	for _, g := range r.Goals {
		if !g.isMissed() {
			fmt.Fprintf(b, "%s- %s: %s (%s)\n", head, g.Text, g.formatGot(), g.Bound())
			head = ""
		}
	}
}

// Bound is the figure that is wanted.
func (g Goal) Bound() string {
	sign := "at least "
	if g.Most {
		sign = "at most "
	}
	return strings.TrimSpace(sign + number(g.Want) + " " + formatUnit(g.Unit))
}

// formatGot returns the measured figure. A miss gets more digits if it would be rounded to its
// bound.
func (g Goal) formatGot() string {
	text := formatDigits(g.Got)
	for !g.Reached && g.Got != g.Want {
		if shown, err := strconv.ParseFloat(text, 64); err != nil || shown != g.Want {
			break
		}
		_, decimals, _ := strings.Cut(text, ".")
		text = strconv.FormatFloat(g.Got, 'f', len(decimals)+1, 64)
	}
	return strings.TrimSpace(groupThousands(text) + " " + formatUnit(g.Unit))
}
