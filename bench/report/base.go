package report

import (
	"fmt"
	"slices"
	"strings"
)

// This file finds regressions: the figures in which colod is worse than the base, an earlier
// release that was measured in the same run.

// base is the system of an earlier release, in all benchmarks. It only serves as a check.
const base = "base"

// current are the names that the benchmarks give this version in its default mode.
var current = []string{"colod", "lockstep"}

// formatBaseCheck returns the section that names each figure that is worse than the base's.
// It is empty if the results have no base.
func formatBaseCheck(results []*Result) string {
	var list strings.Builder
	compared, worse := 0, 0
	for _, r := range sortByTable(results) {
		for _, c := range r.Cases {
			n, found := r.compareWithBase(c)
			if compared, worse = compared+n, worse+len(found); len(found) > 0 {
				fmt.Fprintf(&list, "- %s, %s: %s\n", r.Name, c.Name, strings.Join(found, "; "))
			}
		}
	}
	if compared == 0 {
		return ""
	}
	text := fmt.Sprintf("\n## Worse than the base\n\nIn %d of %d figures, colod's median is worse than the base's worst round. "+
		"Chance alone does that to a fifth of the figures that have three rounds. Bold means that all of colod's rounds are worse. "+
		"The base's figures are in parentheses.\n", worse, compared)
	if worse > 0 {
		text += "\n" + list.String()
	}
	return text
}

// compareWithBase returns how many figures of a case it has compared, and describes the worse ones.
func (r *Result) compareWithBase(c Case) (compared int, worse []string) {
	for _, s := range c.Systems {
		for _, ours := range s.Values {
			theirs, ok := r.Find(c.Name, base, ours.Name)
			if !ok || ours.Better == "" || !slices.Contains(current, s.Name) {
				continue
			}
			compared++
			if !theirs.beats(ours.Median) {
				continue
			}
			value := strings.TrimSpace(number(ours.Median) + " " + formatUnit(ours.Unit))
			if theirs.beats(ours.Min) && theirs.beats(ours.Max) {
				value = "**" + value + "**"
			}
			worse = append(worse, fmt.Sprintf("%s %s (%s)", ours.Name, value, theirs.FormatRange()))
		}
	}
	return compared, worse
}

// beats reports whether all rounds of a figure are better than v.
func (f Figure) beats(v float64) bool {
	if f.Better == "more" {
		return f.Min > v
	}
	return f.Max < v
}

// hideBase returns the results without the base's lines in tables. A line that has failed stays.
func hideBase(results []*Result) (all []*Result) {
	for _, r := range results {
		shown := *r
		shown.Cases = slices.Clone(r.Cases)
		for i, c := range shown.Cases {
			shown.Cases[i].Systems = slices.DeleteFunc(slices.Clone(c.Systems), func(s System) bool {
				return r.Table > 0 && s.Name == base && s.Failed == "" && s.Rounds > 0
			})
		}
		all = append(all, &shown)
	}
	return all
}
