package cli

import (
	"strings"
	"testing"

	"colod/coordinator/api"
)

// TestClockAdviceNamesTheReboot: the agent alone does not help a VM that was started without its
// port.
func TestClockAdviceNamesTheReboot(t *testing.T) {
	if got := describeClock(&api.PairStatus{Pair: "web1", TimeLostMS: 5000}); !strings.Contains(got, "colod reboot web1") {
		t.Error(got)
	}
}
