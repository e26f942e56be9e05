package driver

import (
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/qmp/relay"
)

// covered takes a checkpoint of a millisecond, as the data path's end of one does. It returns the
// longest time to the next one.
func (s *testSide) covered(diverged bool) time.Duration {
	interval, talking := s.cadence.Checkpoint(s.loop.now(), time.Millisecond, diverged, s.stats.LastState())
	s.loop.machine.SetIntervals(interval, talking)
	return interval
}

// TestCoveredDifferenceOrdersNoCheckpoint: two flows differ at the same moment, and one checkpoint
// releases both.
func TestCoveredDifferenceOrdersNoCheckpoint(t *testing.T) {
	p := newTestPair(t)
	p.EntryYAML = "    checkpoint: {idle_interval: 1h}\n"
	a, _ := p.protected()
	a.loop.call(func() {
		a.requestCover("payload")
		a.requestCover("length")
		a.requestCover("lost")
	})
	a.await("a checkpoint for the loss", func(s api.PairStatus) bool {
		if s.Checkpoints.Reasons["length"] > 0 {
			t.Error("the second difference has its own checkpoint")
		}
		return s.Checkpoints.Reasons["payload"] == 1 && s.Checkpoints.Reasons["lost"] == 1
	})
}

// TestIdleCheckpoints: a VM without any traffic still gets checkpoints.
func TestIdleCheckpoints(t *testing.T) {
	p := newTestPair(t)
	p.EntryYAML = "    checkpoint: {idle_interval: 100ms}\n"
	a, _ := p.protected()
	a.await("five checkpoints of the timer", func(s api.PairStatus) bool { return s.Checkpoints.Reasons["timer"] >= 5 })
}

// TestDirtyLimitShortensTheInterval: what checkpoints have carried decides when the next one is
// taken in the background.
func TestDirtyLimitShortensTheInterval(t *testing.T) {
	p := newTestPair(t)
	p.EntryYAML = "    checkpoint: {idle_interval: 1h, dirty_limit: 1M}\n"
	a, _ := p.protected()
	interval := time.Duration(0)
	for n := range 3 { // as the relay and the data path tell of checkpoints of 10 MiB
		number := uint64(1000 + n)
		a.stats.Begin(number, []string{"timer"})
		a.stats.Relayed(relay.Checkpoint{Begin: time.Now(), Bytes: 10 << 20})
		a.stats.Done(number)
		a.loop.call(func() { interval = a.covered(false) })
	}
	if interval == 0 || interval >= time.Minute {
		t.Errorf("interval %s although checkpoints carry ten times what may wait", interval)
	}
}
