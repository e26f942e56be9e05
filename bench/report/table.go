package report

import (
	"fmt"
	"slices"
	"strings"
)

// This file writes a benchmark's result as one Markdown table. A case is a load, and a system is
// what ran it, such as colod or QEMU's own COLO (report.go).

// MaxWords bounds the report, counted as wc -w does. The figures that are worse than an earlier
// release's (base.go) do not count.
const MaxWords = 4000

// failureWords is how much of a failure's message the report shows. The JSON has all of it.
const failureWords = 20

// writeTable writes a result as one table, with a line for each system of each case.
func (r *Result) writeTable(b *strings.Builder) {
	var columns []Figure
	for _, c := range r.Cases {
		for _, s := range c.Systems {
			for _, f := range s.Values {
				if !slices.ContainsFunc(columns, func(have Figure) bool { return have.Name == f.Name }) {
					columns = append(columns, f)
				}
			}
		}
	}
	if len(r.Columns) > 0 {
		columns = slices.DeleteFunc(columns, func(f Figure) bool { return !slices.Contains(r.Columns, f.Name) })
		slices.SortFunc(columns, func(a, b Figure) int { return slices.Index(r.Columns, a.Name) - slices.Index(r.Columns, b.Name) })
	}
	heads := []string{"system"}
	for _, f := range columns {
		heads = append(heads, strings.TrimSuffix(f.Name+", "+formatUnit(f.Unit), ", "))
	}
	fmt.Fprintf(b, "| | %s |\n|---|%s\n", strings.Join(heads, " | "), strings.Repeat("---|", len(heads)))
	var failures []string // each message once
	for _, c := range r.Cases {
		title := c.Name
		for _, s := range c.Systems {
			isShown := func(f Figure) bool { return s.rangeOf(f.Name) != "" }
			if len(s.Values) > 0 && s.Failed == "" && !slices.ContainsFunc(columns, isShown) {
				continue // its figures are only in the results
			}
			label := s.formatLabel()
			if s.Failed != "" {
				message := Shorten(s.Failed)
				if !slices.Contains(failures, message) {
					failures = append(failures, message)
				}
				label += fmt.Sprintf(", **failed** (%d)", 1+slices.Index(failures, message))
			}
			fmt.Fprintf(b, "| %s | %s |", title, label)
			for _, f := range columns {
				fmt.Fprintf(b, " %s |", s.rangeOf(f.Name))
			}
			b.WriteByte('\n')
			title = ""
		}
	}
	if len(failures) > 0 {
		b.WriteByte('\n')
	}
	for i, message := range failures {
		fmt.Fprintf(b, "%d. `%s`\n", i+1, message)
	}
}

// formatLabel returns the system's name, with its rounds if they are not the usual three.
func (s *System) formatLabel() string {
	switch {
	case s.Rounds == leastRounds, s.Rounds == 0 && s.Failed != "":
		return s.Name
	case s.Rounds == 0:
		return s.Name + ", not run"
	case s.Rounds == 1:
		return s.Name + ", 1 round"
	}
	return fmt.Sprintf("%s, %d rounds", s.Name, s.Rounds)
}

// Shorten makes the beginning of a message fit into a span of code.
func Shorten(message string) string {
	words := strings.Fields(strings.ReplaceAll(message, "`", "'"))
	if len(words) > failureWords {
		words = append(words[:failureWords], "...")
	}
	return strings.Join(words, " ")
}

// rangeOf is the median of a figure with its lowest and highest value.
func (s *System) rangeOf(name string) string {
	for _, f := range s.Values {
		if f.Name == name {
			return f.FormatRange()
		}
	}
	return ""
}

// FormatRange returns the median, and the lowest and the highest value if they differ.
func (f Figure) FormatRange() string {
	if number(f.Min) == number(f.Max) {
		return number(f.Median)
	}
	return fmt.Sprintf("%s [%s..%s]", number(f.Median), number(f.Min), number(f.Max))
}

// Failures name the lines of a result that have failed.
func (r *Result) Failures() (all []string) {
	for _, c := range r.Cases {
		for _, s := range c.Systems {
			if s.Failed != "" {
				all = append(all, fmt.Sprintf("%s of %s: %s", c.Name, s.Name, Shorten(s.Failed)))
			}
		}
	}
	return all
}

// checkAlike refuses results of several revisions or machines: their figures cannot be compared.
func checkAlike(results []*Result) error {
	setting := func(r *Result) string {
		return fmt.Sprintf("%s (quick: %t)", r.Machine.Describe(), r.Quick)
	}
	for _, r := range results {
		if first := results[0]; setting(r) != setting(first) {
			return fmt.Errorf("a report is of one revision and one machine, but %s is of %s, and %s of %s: remove the older results, or run make bench-full again",
				first.Name, setting(first), r.Name, setting(r))
		}
	}
	return nil
}
