package driver

import (
	"testing"
	"time"
)

func TestWait(t *testing.T) {
	const ms = time.Millisecond
	endless := func(now time.Duration) qemuWork { return qemuWork{Open: 1, Written: uint64(now)} }
	for name, c := range map[string]struct {
		work                 func(now time.Duration) qemuWork
		cost, maxPause, want time.Duration
	}{
		"a lone client":       {func(time.Duration) qemuWork { return qemuWork{IsWriting: true} }, 10 * ms, 0, 0},
		"three other writers": {func(now time.Duration) qemuWork { return qemuWork{Open: 3 - int(now/(4*ms))} }, 10 * ms, 0, 12 * ms},
		"a long poll":         {func(time.Duration) qemuWork { return qemuWork{Open: 1} }, 10 * ms, 0, 5 * ms},
		"a slow disk":         {func(now time.Duration) qemuWork { return qemuWork{Open: 1, IsWriting: now <= 20*ms} }, 10 * ms, 0, 26 * ms},
		"a clock is set":      {func(now time.Duration) qemuWork { return qemuWork{IsSettingClock: now < 8*ms} }, 10 * ms, 0, 8 * ms},
		"a silent agent":      {func(time.Duration) qemuWork { return qemuWork{IsSettingClock: true} }, 10 * ms, 0, 40 * ms},
		"an upload":           {endless, 10 * ms, 0, 40 * ms},
		"a short max_pause":   {endless, 10 * ms, 30 * ms, 10 * ms},
		"a long checkpoint":   {endless, 60 * ms, 100 * ms, 0},
	} {
		now := time.Duration(0)
		for g := beginGatherWait(0, c.work(0), c.cost, c.maxPause); g.Continues(now, c.work(now)); {
			now += gatherPoll
		}
		if now != c.want {
			t.Errorf("%s: %v, want %v", name, now, c.want)
		}
	}
}
