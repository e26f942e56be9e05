package server

import (
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/arbiter"
	"colod/coordinator/registry"
)

// TestOlderPrimary: of a guest whose primary has an older colod, the overview has what is known, with a note.
func TestOlderPrimary(t *testing.T) {
	const older = "host a has an older colod"
	cluster := api.Cluster{Pairs: []registry.Pair{{
		Name: "g", Record: arbiter.Record{Generation: 3, Speaker: "a"},
		Views: []registry.View{{Pair: "g", Node: "a", State: "solo", Role: "speaker", Generation: 3}, {Pair: "g", Node: "b", State: "stopped", Generation: 9}},
	}}}
	for what, own := range map[string][]api.OverviewGuest{
		"ready for a copy": {{Primary: "a", Cost: &api.Cost{}, Status: api.PairStatus{Pair: "g", Node: "b", State: "standby", Speaker: "a", Generation: 3}}},
		"without a part":   nil,
	} {
		o := mergeShares([]api.Overview{
			{Node: "b", Hosts: []api.OverviewHost{{Name: "b", Up: true}}, Guests: own},
			{Hosts: []api.OverviewHost{{Name: "a", Up: true, Problem: older}}},
		}, &cluster)
		if len(o.Guests) != 1 {
			t.Fatalf("%s: %+v", what, o)
		}
		if g := o.Guests[0]; g.Note != older || g.Stale || g.Cost != nil || g.Status.State != "solo" || g.Status.Speaker != "a" || g.Here != (own != nil) {
			t.Errorf("%s: %+v", what, g)
		}
	}
}

// TestCachedDoesNotWait: a witness that is down delays no reader who has a recent value.
func TestCachedDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c cached[int]
		if got := c.get(time.Minute, time.Second, func() int { return 1 }); got != 1 {
			t.Errorf("the first value is %d", got)
		}
		time.Sleep(2 * time.Minute)
		began, slow := time.Now(), make(chan int)
		if got := c.get(time.Minute, time.Second, func() int { return <-slow }); got != 1 || time.Since(began) > 0 {
			t.Errorf("during a load: %d after %s", got, time.Since(began))
		}
		slow <- 2
		synctest.Wait()
		if got := c.get(time.Minute, time.Second, nil); got != 2 {
			t.Errorf("after the load: %d", got)
		}
	})
}
