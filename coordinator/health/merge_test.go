package health

import (
	"encoding/json"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/api/verdict"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/coordinator/witness/registry"
)

// Of a VM whose primary's host is up but gives no share, the overview has what is known, with a
// note.
func TestPrimaryWithoutShare(t *testing.T) {
	const problem = "host a does not answer in time"
	cluster := api.Cluster{Pairs: []registry.Pair{{
		Name: "g", Record: witness.Record{Generation: 3, Primary: "a"},
		Views: []registry.View{{Pair: "g", Node: "a", State: "solo", Role: "speaker", Generation: 3}, {Pair: "g", Node: "b", State: "stopped", Generation: 9}},
	}}}
	for what, own := range map[string][]api.OverviewGuest{
		"ready for a copy": {{Primary: "a", Cost: &api.Cost{}, Status: api.PairStatus{Pair: "g", Node: "b", State: "standby", Speaker: "a", Generation: 3}}},
		"without a part":   nil,
	} {
		o := MergeShares(time.Now(), []api.Overview{
			{Node: "b", Hosts: []api.OverviewHost{{Name: "b", Up: true}}, Guests: own},
			{Hosts: []api.OverviewHost{{Name: "a", Up: true, Problem: problem}}},
		}, &cluster)
		if len(o.Guests) != 1 {
			t.Fatalf("%s: %+v", what, o)
		}
		if g := o.Guests[0]; g.Note != problem || g.Stale || g.Cost != nil || g.Status.State != "solo" || g.Status.Speaker != "a" || g.Here != (own != nil) {
			t.Errorf("%s: %+v", what, g)
		}
		if v := o.Guests[0].Status.Verdict; v.Word != "unprotected, no details" {
			t.Errorf("%s: %+v", what, v)
		}
	}
}

// TestVerdictFollowsTheCause: the words of a reason count only in a status without a cause.
func TestVerdictFollowsTheCause(t *testing.T) {
	for _, c := range []struct{ state, cause, reason, want string }{
		{"syncing", "must-keep-image", "other words", verdict.Unprotected},
		{"syncing", "other", pair.CannotKeep, verdict.Copying},
		{"promoting", "start-failed", "other words", verdict.Down},
		{"promoting", "unusable-image", "other words", verdict.Down},
		{"promoting", "other", pair.CannotStart, verdict.Starting},
		{"promoting", "", pair.CannotStart, verdict.Down},
	} {
		own := api.PairStatus{Pair: "g", Node: "a", State: c.state, Reason: c.reason, Role: "speaker", Speaker: "a", Generation: 2}
		if err := json.Unmarshal([]byte(`{"cause":"`+c.cause+`"}`), &own); err != nil {
			t.Fatal(err)
		}
		o := MergeShares(time.Now(), []api.Overview{MakeShare(time.Now(), &api.NodeStatus{Node: "a", Pairs: []api.PairStatus{own}}, nil, nil)}, &api.Cluster{})
		if v := o.Guests[0].Status.Verdict; !v.Has(c.want) {
			t.Errorf("%+v: the verdict is %+v", c, v)
		}
	}
}

// TestRefusedImageStaysInTheVerdict: to wait for the next attempt is no advice if a person has to
// decide.
func TestRefusedImageStaysInTheVerdict(t *testing.T) {
	for _, c := range []struct {
		state, reason, want string
		queue               *api.QueuePlace
	}{
		{"syncing", "b is ready; at the last attempt, " + pair.CannotKeep, verdict.Unprotected, nil},
		{"solo", pair.NotProtected + pair.CannotKeep, verdict.Unprotected, &api.QueuePlace{Place: 1}},
		{"syncing", "b is ready", verdict.Copying, nil},
		{"solo", "its copy waits for those of other VMs", verdict.Copying, &api.QueuePlace{Place: 1}},
	} {
		own := api.PairStatus{Pair: "g", Node: "a", State: c.state, Reason: c.reason, Queue: c.queue, Role: "speaker", Speaker: "a", Generation: 2}
		o := MergeShares(time.Now(), []api.Overview{MakeShare(time.Now(), &api.NodeStatus{Node: "a", Pairs: []api.PairStatus{own}}, nil, nil)}, &api.Cluster{})
		if v := o.Guests[0].Status.Verdict; !v.Has(c.want) {
			t.Errorf("%s (%s): %+v, want %s", c.state, c.reason, v, c.want)
		}
	}
}

// TestComparisonSurvivesTakeover: the former primary's host has made the last comparison.
func TestComparisonSurvivesTakeover(t *testing.T) {
	compared := &api.DisksVerified{Time: time.Unix(2000, 0), Equal: true}
	own := &api.DiskStatus{Out: 7, Verified: &api.DisksVerified{Time: time.Unix(1000, 0)}}
	g := mergeVMReports([]api.OverviewGuest{
		{Primary: "b", Status: api.PairStatus{Node: "a", Disks: &api.DiskStatus{Verified: compared}}},
		{Primary: "b", Status: api.PairStatus{Node: "b", Disks: own}},
	}, "a", nil)
	if d := g.Status.Disks; d.Verified != compared || d.Out != own.Out || own.Verified == compared {
		t.Errorf("the disks are %+v, and those of host b %+v", d, own)
	}
}
