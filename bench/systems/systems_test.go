package systems

import (
	"slices"
	"testing"

	"colod/bench/internal/harness"
)

func TestTargetsHaveCases(t *testing.T) {
	for _, a := range []harness.Alias{modes, answers} {
		for _, name := range a.Cases {
			if !slices.Contains(a.Target.Cases(), name) {
				t.Errorf("%s: %s has no case %s", a.Name, a.Target.Name, name)
			}
		}
	}
}
