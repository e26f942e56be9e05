package report

import (
	"cmp"
	"slices"
)

// This file applies the present classification and advice to a stored report, which an earlier
// release of colod may have written. A report's Remedy has the rules, the proposed tolerances, that
// would have hidden its divergence (remedy.go). safe.go decides which rules are safe.

// Reconsider replaces the outdated cause and words of a stored report, and removes its unsafe
// rules.
func (r *Report) Reconsider() {
	if r.Bytes == nil { // the report still has all the evidence
		if c := Classify(r.evidence()); c.Kind == KindGap || c.Kind == KindDNSID {
			r.Cause = c
		}
	}
	if r.Bytes != nil && r.Bytes.Payload == string(PayloadFull) {
		r.reconsiderLine()
	}
	if r.Cause.Encoding == "" { // else the title also names the encoding
		r.Cause.Title = cmp.Or(advice[r.Cause.Kind].title, r.Cause.Title)
	}
	r.Cause.Advice = cmp.Or(r.chooseAdvice(), r.Cause.Advice)
	if r.Remedy != nil && slices.ContainsFunc(r.Remedy.Rules, func(rule Rule) bool {
		return !rule.isSafe() || rule.hasPattern() && !rule.isForStatus() && r.mayQuoteStored()
	}) {
		r.Remedy = &Remedy{}
	}
}

// reconsiderLine tries a rule for the line that differs, if the report was stored without that
// attempt. The stored bytes may be cut, so the rule must hide all of the response.
func (r *Report) reconsiderLine() {
	before := r.Cause.Field
	r.refineCause(r.Bytes)
	if r.Cause.Field == before || r.Remedy == nil {
		return
	}
	if m := tryStoredBytes(r); m.Whole {
		r.Remedy = m
	}
}

// reconsiderCopy is Reconsider for a view, which leaves the caller's report as it is.
func (r *Report) reconsiderCopy() *Report {
	shown := *r
	shown.Reconsider()
	return &shown
}
