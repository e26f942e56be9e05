package report

import (
	"maps"
	"slices"
	"strings"
)

// drifts finds the savings that the reports overstate. Every checkpoint also gives both copies the same random
// numbers and counters. Once a tolerance saves checkpoints, such values differ in responses in which they agreed.
type drifts map[requestKey]*drift

// requestKey is what the reports of one request to one service have in common.
type requestKey struct{ service, request string }

// drift is what differed in the responses to one request.
type drift struct {
	promised map[string]int  // responses, by the result of joinEntries
	rules    map[string]bool // entries that hide a value which drifts; noRule for one that none hides
}

const noRule = ""

// doubtfulShare is the part of a saving that may depend on checkpoints before people read "at most".
const doubtfulShare = 0.1

// hidesTime reports whether the rule is for a clock, which differs as often with checkpoints as without.
func (r Rule) hidesTime() bool {
	for _, t := range timePatterns {
		if strings.Contains(r.Entry, t.pattern) {
			return true
		}
	}
	return strings.HasSuffix(r.Entry, "header: Date}")
}

func (all drifts) add(r *Report, m *Remedy) {
	key := requestKey{r.Flow.where(), r.Request}
	d := all[key]
	if d == nil {
		d = &drift{promised: map[string]int{}, rules: map[string]bool{}}
		all[key] = d
	}
	if m.Whole && len(m.Rules) > 0 {
		d.promised[joinEntries(m.Rules)]++
	}
	for _, rule := range m.Rules {
		if !rule.hidesTime() {
			d.rules[rule.Entry] = true
		}
	}
	for _, kind := range []string{KindHTTPCookie, KindSession} {
		if len(m.Rules) == 0 && (r.Cause.Kind == kind || m.Obstacle == advice[kind].title) {
			d.rules[noRule] = true
		}
	}
}

// overstates reports whether these rules may save much less than the recorded responses that they hide.
func (all drifts) overstates(entries []string, hidden int) bool {
	doubtful := 0
	for _, d := range all {
		if hasEntries(entries, maps.Keys(d.rules)) {
			continue
		}
		for needed, n := range d.promised {
			if hasEntries(entries, strings.SplitSeq(needed, "\n")) {
				doubtful += n
			}
		}
	}
	return float64(doubtful) > doubtfulShare*float64(hidden)
}

// describeLimit returns the words before the figure of a saving.
func describeLimit(overstated bool) string {
	if overstated {
		return "at most "
	}
	return ""
}

// explainLimits says why some savings are only limits, or "" if none is.
func (s *Summary) explainLimits() string {
	if !s.overstated && !slices.ContainsFunc(s.Suggestions, func(g Suggestion) bool { return g.overstated }) {
		return ""
	}
	return "At most means that the same requests sometimes also differ in a value such as a cookie, and will do so more often with fewer checkpoints. "
}
