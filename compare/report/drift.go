package report

import (
	"slices"
	"strings"
)

// This file decides whether the saving of a suggested tolerance (suggest.go) must be shown as "at
// most". The saving is the number of reported divergences that the tolerance would have hidden. An
// entry is one tolerance as YAML text, and a Remedy has the entries that one response needs
// (remedy.go).

// drifts finds the savings that the reports overstate. Every checkpoint also gives both copies the
// same random numbers and counters. Once a tolerance saves checkpoints, such values differ in
// responses in which they agreed.
type drifts map[requestKey]*drift

// requestKey is what the reports of one request to one service have in common.
type requestKey struct{ service, request string }

// drift is what differed in the responses to one request.
type drift struct {
	promised map[string]int // responses, by the result of joinEntries
	isRandom bool           // one had a value that drifts
}

// doubtfulShare is the part of a saving that may depend on checkpoints before people read "at
// most".
const doubtfulShare = 0.1

func (all drifts) add(r *Report, m *Remedy) {
	key := requestKey{r.Flow.where(), r.Request}
	d := all[key]
	if d == nil {
		d = &drift{promised: map[string]int{}}
		all[key] = d
	}
	if m.Whole && len(m.Rules) > 0 {
		d.promised[joinEntries(m.Rules)]++
	}
	for _, kind := range []string{KindHTTPCookie, KindSession, KindHTTPHeader, KindJSONField} {
		if len(m.Rules) == 0 && (r.Cause.Kind == kind || strings.HasSuffix(m.Obstacle, advice[kind].title)) {
			d.isRandom = true
		}
	}
}

// promise is a number of responses to one request that some rules would have hidden.
type promise struct {
	request   *drift
	entries   []string
	responses int
}

// promises are found by their rarest entry, so that no suggestion has to look at all of them.
type promises map[string][]promise

func (all drifts) indexPromises() promises {
	var list []promise
	uses := map[string]int{}
	for _, d := range all {
		for needed, n := range d.promised {
			p := promise{d, strings.Split(needed, "\n"), n}
			list = append(list, p)
			for _, entry := range p.entries {
				uses[entry]++
			}
		}
	}
	index := promises{}
	for _, p := range list {
		rarest := slices.MinFunc(p.entries, func(a, b string) int { return uses[a] - uses[b] })
		index[rarest] = append(index[rarest], p)
	}
	return index
}

// overstates reports whether these rules may save much less than the recorded responses that they
// hide.
func (all promises) overstates(entries []string, hidden int) bool {
	given := map[string]bool{}
	for _, entry := range entries {
		given[entry] = true
	}
	doubtful := 0
	for entry := range given {
		for _, p := range all[entry] {
			if p.request.isRandom && !slices.ContainsFunc(p.entries, func(needed string) bool { return !given[needed] }) {
				doubtful += p.responses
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
