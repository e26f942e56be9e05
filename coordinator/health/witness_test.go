package health

import (
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
)

// TestWitnessOnHostIsRisk: only the witness on one of a VM's own hosts puts that VM at risk.
func TestWitnessOnHostIsRisk(t *testing.T) {
	for witnessOn, want := range map[string]string{"a": verdict.AtRisk, "b": verdict.AtRisk, "c": verdict.Protected} {
		var shares []api.Overview
		for host, role := range map[string]string{"a": "speaker", "b": "standby", "c": ""} {
			st := &api.NodeStatus{Node: host}
			if role != "" {
				st.Pairs = []api.PairStatus{{Pair: "g", Node: host, State: "protected", Role: role, Speaker: "a", Standby: "b", Generation: 2}}
			}
			if host == witnessOn {
				st.Supervision = []api.SupervisedPart{{Part: "arbiter/place", State: "failed", Reason: "the witness runs here"}}
			}
			shares = append(shares, MakeShare(time.Now(), st, nil, nil))
		}
		if v := MergeShares(time.Now(), shares, &api.Cluster{}).Guests[0].Status.Verdict; v.Code != want {
			t.Errorf("witness on %s: %+v, want %s", witnessOn, v, want)
		}
	}
}
