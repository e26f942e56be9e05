package pair

import (
	"strings"
	"testing"

	"colod/coordinator/witness"
)

// A released VM may still run on the host that has released it. Any other host starts it only with
// --force.
func TestStartOfReleased(t *testing.T) {
	for _, c := range []struct {
		name    string
		primary string
		reason  string
		force   bool
		refused bool
	}{
		{"on another node", "a", ReleasedOn("a") + " by an operator", false, true},
		{"on another node, forced", "a", ReleasedOn("a") + " by an operator", true, false},
		{"here", "b", ReleasedOn("b") + " by an operator", false, false},
		{"ended", "a", "ended by an operator", false, false},
	} {
		m := New(Config{VM: "g", Self: "b", Peers: []string{"a"}})
		m.state, m.stopped.settled = Stopped, true
		m.owner.Record = witness.Record{VM: "g", Generation: 4, Primary: c.primary, Ended: true, Reason: c.reason}
		why := m.stopped.startVM(Ask{ID: 1, Op: OpStart, Force: c.force})
		if c.refused != strings.Contains(why, "--force") || !c.refused && why != "" {
			t.Errorf("released %s: %q", c.name, why)
		}
		if c.refused != (m.owner.SwapOp == 0) {
			t.Errorf("released %s: the record is changed: %v", c.name, m.owner.SwapOp != 0)
		}
	}
}
