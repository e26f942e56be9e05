package cadence

import (
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/platform"
)

type bufferedPath struct {
	platform.VMDataPath
	buffered bool
}

func (p *bufferedPath) SetBuffered(on bool)          { p.buffered = on }
func (*bufferedPath) Waits() (uint64, time.Duration) { return 0, 0 }
func (*bufferedPath) WarmUp() time.Duration          { return 0 }

// TestChangeOfMode: a checkpoint that began before the return to lockstep opens one more epoch,
// whose output must not wait for the idle interval.
func TestChangeOfMode(t *testing.T) {
	describe := func(mode string, idle time.Duration) *config.Pair {
		return &config.Pair{Mode: mode, Checkpoint: config.Checkpoint{IdleInterval: config.Duration(idle)}}
	}
	path := &bufferedPath{}
	c := New(describe("lockstep", time.Minute), path)
	c.Begin()
	if _, talking := c.Reconfigure(describe("epoch", time.Minute)); !path.buffered || talking == 0 || c.Mode() != "epoch" {
		t.Errorf("in epochs: buffered %v, interval %v, mode %s", path.buffered, talking, c.Mode())
	}
	if c.Reconfigure(describe("lockstep", time.Hour)); path.buffered {
		t.Error("lockstep is buffered")
	}
	first, _ := c.Checkpoint(3*time.Second, time.Millisecond, false, 0)
	second, _ := c.Checkpoint(4*time.Second, time.Millisecond, false, 0)
	if first > 100*time.Millisecond || second != time.Hour {
		t.Errorf("the intervals after the return to lockstep are %v and %v", first, second)
	}
}

// TestRunsAheadWithinTheBounds: only a sudden load or a tight latency bound keeps a calm VM paused.
func TestRunsAheadWithinTheBounds(t *testing.T) {
	for _, c := range []struct {
		bound        time.Duration
		surges, want bool
	}{{0, false, true}, {0, true, false}, {time.Second, false, true}, {20 * time.Millisecond, false, false}} {
		p := &config.Pair{Mode: "epoch"}
		p.Epoch.LatencyBound = config.Duration(c.bound)
		cad := New(p, &bufferedPath{})
		if cad.Checkpoint(time.Second, 10*time.Millisecond, false, 0); c.surges {
			cad.watch.surge.Store(cad.watch.epoch.Load().number)
		}
		if runsAhead, isBuffered := cad.PlanCheckpoint(); runsAhead != c.want || !isBuffered {
			t.Errorf("%+v: runs ahead: %t, buffered: %t", c, runsAhead, isBuffered)
		}
	}
}

// TestPriceOfRunningAhead: a VM loses only its pause, unless its disk writes wait for the rest.
func TestPriceOfRunningAhead(t *testing.T) {
	for written, isRelaxed := range map[uint64]bool{0: false, 1 << 20: true} {
		p := &config.Pair{Checkpoint: config.Checkpoint{MaxPause: config.Duration(100 * time.Millisecond)}}
		c, now := New(p, &bufferedPath{}), time.Duration(0)
		for n := uint64(0); n < 500 && !c.Relaxed.Load(); n++ {
			now += 200 * time.Millisecond
			c.SetDiskBytes(n * written)
			c.SetDetails(api.CheckpointRecord{AheadMS: 65})
			c.Checkpoint(now, 70*time.Millisecond, false, 8<<20)
		}
		if c.Relaxed.Load() != isRelaxed {
			t.Errorf("%d bytes per epoch: relaxed: %t", written, !isRelaxed)
		}
	}
}

// TestShortEpochAfterASuddenLoad: its first checkpoint does not show how fast the load is.
func TestShortEpochAfterASuddenLoad(t *testing.T) {
	for _, surges := range []bool{false, true} {
		p := &config.Pair{Checkpoint: config.Checkpoint{MaxPause: config.Duration(100 * time.Millisecond)}}
		c := New(p, &bufferedPath{})
		if c.Checkpoint(time.Second, 10*time.Millisecond, false, 0); surges {
			c.watch.surge.Store(c.watch.epoch.Load().number)
		}
		interval, _ := c.Checkpoint(5*time.Second, 110*time.Millisecond, false, 12<<20)
		if runsAhead, _ := c.PlanCheckpoint(); runsAhead == surges || (interval < 50*time.Millisecond) != surges {
			t.Errorf("sudden %t: the next epoch lasts %v, and runs ahead: %t", surges, interval, runsAhead)
		}
	}
}
