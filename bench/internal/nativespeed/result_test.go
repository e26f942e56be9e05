package nativespeed

import (
	"slices"
	"testing"

	"colod/bench/report"
)

// TestStoredCountsHaveGoals: the count of this tree is judged, not that of an earlier release.
func TestStoredCountsHaveGoals(t *testing.T) {
	r := &runner{values: map[string][]value{}}
	for _, s := range services {
		r.add(s.title, "earlier", differenceCount, 22)
		r.add(s.title, current, differenceCount, 4.5)
	}
	const text = ": differences per 100 operations, on a real pair (stored count)"
	want := []report.Goal{
		{Text: "redis, 8 clients of one counter" + text, Want: 0.5, Got: 4.5, Most: true},
		{Text: "PostgreSQL, 8 writers that share 4 rows" + text, Want: 7, Got: 4.5, Most: true, Reached: true},
	}
	if got := r.summarize().Goals; !slices.Equal(got, want) {
		t.Errorf("goals %+v, want %+v", got, want)
	}
}
