package doctor

import (
	"fmt"
	"slices"
	"testing"

	"colod/coordinator/api"
	"colod/internal/fallback"
)

// TestFallbacksOfTheDaemon: each is a note with its cause and fix, and none is a finding too.
func TestFallbacksOfTheDaemon(t *testing.T) {
	check := func(st api.NodeStatus, want ...string) {
		t.Helper()
		var got []string
		listFallbacks(func(_ string, level Level, cure, format string, a ...any) {
			got = append(got, fmt.Sprintf("%s %s -> %s", level, fmt.Sprintf(format, a...), cure))
		}, &st)
		if !slices.Equal(got, want) {
			t.Errorf("got %q, want %q", got, want)
		}
	}
	check(api.NodeStatus{Pairs: []api.PairStatus{{Pair: "web"}}}, "ok the running colod reports none -> ")
	check(api.NodeStatus{
		Fallbacks: []fallback.Fallback{{Name: "x", Effect: "slow", Cause: "100% busy", Fix: "wait"}},
		Pairs:     []api.PairStatus{{Pair: "web", Fallbacks: []fallback.Fallback{{Name: "y", Node: "b", Effect: "weak", Cause: "old", Fix: "upgrade"}}}},
	}, "note x: slow: 100% busy -> wait", "note y: VM web: on host b, weak: old -> upgrade")
}
