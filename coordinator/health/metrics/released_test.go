package metrics

import (
	"fmt"
	"testing"

	"colod/internal/test/released"
)

// TestReleasedMetrics: dashboards and alerts of a release find their metrics.
func TestReleasedMetrics(t *testing.T) {
	var present []string
	for _, f := range Families() {
		present = append(present, fmt.Sprintf("%s %s %v", f.Name, f.Type, f.Labels))
	}
	released.Keep(t, present)
}
