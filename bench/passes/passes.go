// Package passes judges a benchmark whose systems take turns.
//
// A pass boots each system and measures each row once. A machine's speed drifts, but hardly within
// a pass. So ratios are taken within each pass, and the result is their median.
package passes

import (
	"cmp"
	"fmt"
	"maps"
	"math"
	"slices"
	"time"

	"colod/bench/report"
)

const (
	// Tolerance is by how much the figures of two runs may differ.
	Tolerance = 0.1
	// QuietLimit is how many processors other programs may use while a pass is measured.
	QuietLimit = 0.1
	// leastPasses is how many values are needed to judge their spread.
	leastPasses = 3
	// A run has mostPasses, unless they would take longer than runLength.
	mostPasses, runLength = 9, 15 * time.Minute
)

// Run is a benchmark's plan, and its passes so far. It is stored as JSON.
type Run struct {
	Start   time.Time      `json:"start"`
	Seconds float64        `json:"seconds"`
	Machine report.Machine `json:"machine"`
	// Programs is a digest of the programs that are measured.
	Programs string `json:"programs"`
	Base     string `json:"base,omitempty"` // the earlier release, if there is one
	// Systems begin with the one that is compared with all others.
	Systems []string `json:"systems"`
	Rows    []Row    `json:"rows"`
	Wanted  int      `json:"wanted_passes"`
	Passes  []Pass   `json:"passes"`
}

// Row is one figure of the benchmark.
type Row struct {
	Name   string `json:"name"`
	Title  string `json:"title"`
	Unit   string `json:"unit"`
	Better string `json:"better"` // "more" or "less"
}

// Pass has one measurement of each row for each system.
type Pass struct {
	// Others is how many processors other programs have used, on average over the boot that they
	// disturbed most.
	Others float64 `json:"others"`
	// Values and Failures are by row, and then by system.
	Values   map[string]map[string]float64 `json:"values"`
	Failures map[string]map[string]string  `json:"failures,omitempty"`
}

// Record adds a measurement.
func (p *Pass) Record(row, system string, value float64) { put(&p.Values, row, system, value) }

// Fail adds why a measurement has failed.
func (p *Pass) Fail(row, system, why string) { put(&p.Failures, row, system, why) }

func put[T any](cells *map[string]map[string]T, row, system string, value T) {
	if *cells == nil {
		*cells = map[string]map[string]T{}
	}
	if (*cells)[row] == nil {
		(*cells)[row] = map[string]T{}
	}
	(*cells)[row][system] = value
}

// IsDisturbed reports whether other programs were too busy.
func (p Pass) IsDisturbed() bool { return p.Others > QuietLimit }

func countDisturbed(all []Pass) (n int) {
	for _, p := range all {
		if p.IsDisturbed() {
			n++
		}
	}
	return n
}

// CountQuiet returns how many passes were not disturbed.
func (r *Run) CountQuiet() int { return len(r.Passes) - countDisturbed(r.Passes) }

// NeedsPass reports whether another pass is due. Disturbed passes are repeated, but a run grows by
// a third at most, so that it also ends on a machine that is never quiet.
func (r *Run) NeedsPass() bool {
	return r.CountQuiet() < r.Wanted && len(r.Passes) < r.Wanted+r.Wanted/3
}

// FitWanted wants as many passes as fit into a quarter of an hour, if each takes so long.
func (r *Run) FitWanted(each time.Duration) {
	r.Wanted = max(min(int(runLength/each), mostPasses), leastPasses, r.CountQuiet())
}

// Rotate returns the order of the systems in pass n, counted from 0. Each gets each place in turn.
func Rotate[T any](systems []T, n int) []T {
	first := n % len(systems)
	return slices.Concat(systems[first:], systems[:first])
}

// choosePasses returns those that count: the least disturbed ones. Their values play no part in
// the choice.
func (r *Run) choosePasses() []Pass {
	all := slices.SortedStableFunc(slices.Values(r.Passes), func(a, b Pass) int { return cmp.Compare(a.Others, b.Others) })
	return all[:min(r.Wanted, len(all))]
}

// listValues returns what a system has measured of a row in the passes that count.
func (r *Run) listValues(row, system string) (all []float64) {
	for _, p := range r.choosePasses() {
		if v, ok := p.Values[row][system]; ok {
			all = append(all, v)
		}
	}
	return all
}

// listRatios returns the first system's value as a share of a peer's, for each pass that counts
// and has both.
func (r *Run) listRatios(row, peer string) (all []float64) {
	for _, p := range r.choosePasses() {
		ours, ok := p.Values[row][r.Systems[0]]
		if theirs := p.Values[row][peer]; ok && theirs != 0 {
			all = append(all, ours/theirs)
		}
	}
	return all
}

// ListFailures includes the passes that do not count, so that a repetition hides no failure.
func (r *Run) ListFailures() (all []string) {
	for i, p := range r.Passes {
		for _, row := range slices.Sorted(maps.Keys(p.Failures)) {
			for _, system := range slices.Sorted(maps.Keys(p.Failures[row])) {
				all = append(all, fmt.Sprintf("%s of %s in pass %d: %s", row, system, i+1, report.Shorten(p.Failures[row][system])))
			}
		}
	}
	return all
}

// verdict says whether another run gives the same median, within the Tolerance.
type verdict int

const (
	repeats verdict = iota
	tooFew
	scatters // the run's own passes differ too much
	differs  // from the run before
)

// judge takes a figure's values in this run, and those in an earlier run of the same programs.
//
// In nine of ten cases, two runs' medians differ by less than 1.645·√2 standard errors. The values
// whose ranks are within half as many standard errors of the middle span that distance, whatever
// their distribution is. The standard error of the median's rank is √n/2.
func judge(values, earlier []float64) verdict {
	n := len(values)
	if n < leastPasses {
		return tooFew
	}
	reach := 1.645 * math.Sqrt2 / 2 * math.Sqrt(float64(n)) / 2
	outside := max(int(float64(n-1)/2-reach), 0)
	sorted := slices.Sorted(slices.Values(values))
	switch {
	case !agree(sorted[outside], sorted[n-1-outside]):
		return scatters
	case len(earlier) >= leastPasses && !agree(report.Median(values), report.Median(earlier)):
		return differs
	}
	return repeats
}

func agree(a, b float64) bool { return max(a, b) <= (1+Tolerance)*min(a, b) }

// isRepetitionOf reports whether two runs should agree. A disturbed run proves nothing about a
// later one.
func (r *Run) isRepetitionOf(earlier *Run) bool {
	return earlier != nil && countDisturbed(earlier.choosePasses()) == 0 &&
		r.Programs == earlier.Programs && r.Machine.Describe() == earlier.Machine.Describe()
}
