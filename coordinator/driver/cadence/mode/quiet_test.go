package mode

import (
	"testing"
	"time"
)

// epochs runs a controller for a time. cost is what a checkpoint takes after the VM has run for a
// given time. The caller says when the VM talks. It returns the number of checkpoints and the cost
// of the most expensive one.
func epochs(c *Controller, d time.Duration, cost func(ran time.Duration) time.Duration, talks func(now time.Duration) bool) (n int, dearest time.Duration) {
	for now := time.Duration(0); now < d; n++ {
		dec := c.Decision()
		ran := dec.Quiet
		if talks(now) {
			c.Talked()
			ran = dec.Interval
		}
		took := cost(ran)
		dearest = max(dearest, took)
		now += ran + took
		c.Checkpoint(took)
		c.Look(now)
	}
	return n, dearest
}

// TestQuietVMs: a VM that does not talk is paused about once a second, and a VM that talks keeps
// its usual interval.
func TestQuietVMs(t *testing.T) {
	const ms = time.Millisecond
	flat := func(time.Duration) time.Duration { return 4 * ms }
	// One that computes changes more memory in a longer time, up to its working set.
	busy := func(ran time.Duration) time.Duration { return 4*ms + min(ran/5, 60*ms) }
	silent := func(time.Duration) bool { return false }
	for _, c := range []struct {
		name      string
		cfg       Config
		cost      func(time.Duration) time.Duration
		talks     func(time.Duration) bool
		few, many int
		most      time.Duration
	}{
		{"quiet", Config{Kind: Epoch}, flat, silent, 55, 75, 4 * ms},
		{"talks all the time", Config{Kind: Epoch}, flat, func(time.Duration) bool { return true }, 2060, 2080, 4 * ms},
		{"talks for a second in ten", Config{Kind: Epoch}, flat, func(now time.Duration) bool { return now%(10*time.Second) < time.Second }, 150, 250, 4 * ms},
		{"computes silently", Config{Kind: Epoch}, busy, silent, 500, 1500, 25 * ms},
		{"computes silently, with a bound", Config{Kind: Epoch, LatencyBound: 30 * ms}, busy, silent, 500, 5000, 25 * ms},
	} {
		n, dearest := epochs(New(c.cfg), time.Minute, c.cost, c.talks)
		t.Logf("%s: %d checkpoints, %v at most", c.name, n, dearest)
		if n < c.few || n > c.many || dearest > c.most {
			t.Errorf("%s: %d checkpoints in a minute, want %d to %d; the dearest took %v, want at most %v", c.name, n, c.few, c.many, dearest, c.most)
		}
	}
}
