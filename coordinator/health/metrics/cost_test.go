package metrics

import (
	"testing"
	"time"

	"colod/coordinator/api"
)

// TestCost: the cost is that of the last minute of the present protection.
func TestCost(t *testing.T) {
	s, now := NewSeries(), time.Now()
	var p VM
	var checkpoints uint64
	add := func(state string, pause time.Duration) {
		checkpoints++
		p.Status = &api.PairStatus{Pair: "g", State: state, Role: "speaker", Disks: &api.DiskStatus{Out: 100 * checkpoints},
			Checkpoints: api.Checkpoints{Count: checkpoints, Bytes: 1000 * checkpoints}}
		p.Traffic.LinkOut += 10
		p.Took.Stop.Add(pause)
		p.Took.Delay.Add(2 * pause)
		now = now.Add(time.Second)
		s.Add(now, &Snapshot{VMs: []VM{p}})
	}
	for range 30 {
		add("protected", 400*time.Millisecond)
	}
	for range 60 {
		add("protected", 250*time.Millisecond)
	}
	if got, want := s.Cost("g"), (api.Cost{Seconds: 60, Paused: 0.25, Waiting: 0.5, Checkpoints: 1, Wire: 1110}); got == nil || *got != want {
		t.Errorf("cost %+v, want %+v", got, want)
	}
	add("solo", 0)
	if got := s.Cost("g"); got != nil {
		t.Errorf("without protection: %+v", got)
	}
}
