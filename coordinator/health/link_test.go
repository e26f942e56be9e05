package health

import (
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
)

// TestLinkIsNamedOnce: the status joins equal issues, and processors are not blamed.
func TestLinkIsNamedOnce(t *testing.T) {
	for _, trouble := range []string{"full", "lossy"} {
		said := map[string]bool{}
		for _, hosts := range [][2]string{{"a", "b"}, {"b", "a"}} {
			st := api.PairStatus{Pair: "on-" + hosts[0], Node: hosts[0], State: "protected", Peer: api.Peer{Node: hosts[1], Paths: []api.PeerPath{{Up: true, Trouble: trouble}}}}
			st.Checkpoints.Missed, st.Checkpoints.MissedAdvice = 3, "Give both hosts free processors"
			for _, issue := range (&vm{lead: &api.OverviewGuest{Status: st}}).listNotes(time.Now()) {
				if said[issue.Why+issue.Advice] = true; len(said) > 1 || !strings.Contains(issue.Why, "link between hosts a and b") {
					t.Errorf("%s: %v", trouble, said)
				}
			}
		}
		if len(said) == 0 {
			t.Errorf("%s: no issue", trouble)
		}
	}
}
