package driver

import (
	"context"
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/api"
	"colod/qmp/relay"
)

// TestOnlyUsefulProgressCounts: a large checkpoint gets more time, but one that trickles or stands
// does not.
func TestOnlyUsefulProgressCounts(t *testing.T) {
	for name, c := range map[string]struct {
		perSecond relay.Stats
		want      int
	}{
		"100 Mbit/s":          {relay.Stats{Phase: relay.Transferring, Forward: 11 << 20}, 10},
		"zeros":               {relay.Stats{Phase: relay.Transferring, Forward: 9 << 18, Zeros: 1 << 18}, 10},
		"a trickle":           {relay.Stats{Phase: relay.Transferring, Forward: 1 << 20}, 0},
		"a frozen secondary":  {relay.Stats{Phase: relay.Loading}, 0},
		"earlier checkpoints": {relay.Stats{Phase: relay.Transferring, Forward: 100 << 20, Checkpoints: 1}, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), 10500*time.Millisecond)
			defer cancel()
			began, moves := time.Now(), 0
			reportProgress(ctx, time.Second, func() relay.Stats {
				n, r := uint64(time.Since(began)/time.Second), c.perSecond
				return relay.Stats{Phase: r.Phase, Forward: n * r.Forward, Zeros: n * r.Zeros, Checkpoints: n * r.Checkpoints}
			}, func() { moves++ })
			if moves != c.want {
				t.Errorf("%s: %d times, want %d", name, moves, c.want)
			}
		})
	}
}

// TestMissesAreForgotten: after a minute, unless no checkpoint has come since.
func TestMissesAreForgotten(t *testing.T) {
	now := time.Now()
	records := []api.CheckpointRecord{
		{Time: now.Add(-2 * time.Minute), StopMS: 900}, {Time: now.Add(-20 * time.Second), StopMS: 795}, {Time: now.Add(-time.Second), StopMS: 5},
	}
	c := api.Checkpoints{MaxPauseMS: 100}
	if fillMisses(&c, records, now); c.Recent != 2 || c.Missed != 1 || c.MissedLongestMS != 795 || c.MissedAdvice == "" {
		t.Errorf("%+v", c)
	}
	if fillMisses(&c, records[:1], now); c.Recent != 1 || c.MissedLongestMS != 900 {
		t.Errorf("without a later checkpoint: %+v", c)
	}
}
