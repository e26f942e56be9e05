package failover

import (
	"slices"
	"testing"
)

func TestTargetHasCases(t *testing.T) {
	for _, name := range losses.Cases {
		if !slices.Contains(losses.Target.Cases(), name) {
			t.Errorf("%s has no case %s", losses.Target.Name, name)
		}
	}
}
