package api

import (
	"strings"
	"testing"
)

// TestDotNames: a name that would lead to another route is refused, and not blamed on the daemon.
func TestDotNames(t *testing.T) {
	c := NewClient("/nowhere")
	for _, name := range []string{".", "..", ""} {
		_, listed := c.Snapshots(t.Context(), name)
		_, forgot := c.ForgetNode(t.Context(), name)
		for _, err := range []error{c.DeleteSnapshot(t.Context(), "web1", name), listed, forgot} {
			if err == nil || !strings.Contains(err.Error(), "is not a valid name") {
				t.Errorf("%q: %v", name, err)
			}
		}
	}
}
