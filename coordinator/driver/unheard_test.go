package driver

import (
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
)

// TestUnheard: a spare host does not say that the VM runs when nobody who could run it answers.
func TestUnheard(t *testing.T) {
	for _, c := range []struct {
		secondary  string
		aUp, bUp   bool
		state      pair.State
		want, wish string
	}{
		{"b", true, false, pair.Ready, "", ""},
		{"b", false, true, pair.Ready, "host a runs the VM and does not answer", "host b has the copy"},
		{"b", false, false, pair.Ready, "neither answers", "start one of these hosts"},
		{"", false, false, pair.Ready, "has no copy", "start that host"},
		{"b", false, false, pair.Protected, "", ""},
	} {
		v := view{state: c.state, record: witness.Record{VM: "g", Generation: 3, Primary: "a", Secondary: c.secondary}, peers: []api.Peer{{Node: "a", Up: c.aUp}, {Node: "b", Up: c.bUp}}}
		got := v.explainLostPrimary()
		if c.want == "" && got != "" || !strings.Contains(got, c.want) || !strings.Contains(got, c.wish) {
			t.Errorf("%+v: %q", c, got)
		}
	}
}
