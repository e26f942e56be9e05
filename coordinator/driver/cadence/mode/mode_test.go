package mode

import (
	"testing"
	"time"
)

func TestModesStay(t *testing.T) {
	for _, k := range []Kind{Lockstep, Epoch} {
		c := New(Config{Kind: k})
		for now := time.Duration(0); now < 10*time.Second; now += 5 * time.Millisecond {
			if c.Checkpoint(3 * time.Millisecond); c.Look(now).Buffered != (k == Epoch) {
				t.Fatalf("kind %d after %v of differences: %+v", k, now, c.Decision())
			}
		}
	}
}

func TestLatencyBound(t *testing.T) {
	c := New(Config{Kind: Epoch, LatencyBound: 30 * time.Millisecond})
	if d := c.Decision(); d.Interval != 15*time.Millisecond {
		t.Errorf("interval %s before any checkpoint", d.Interval)
	}
	for range 400 {
		c.Checkpoint(4 * time.Millisecond)
	}
	c.Checkpoint(9 * time.Millisecond)
	if d := c.Look(time.Second); d.Interval.Round(time.Microsecond) != 30*time.Millisecond-9*time.Millisecond*13/10 {
		t.Errorf("interval %s after a checkpoint of 9 ms within a bound of 30 ms", d.Interval)
	}
	for range 400 {
		c.Checkpoint(4 * time.Millisecond)
	}
	if d := c.Look(time.Second); d.Interval < 24*time.Millisecond || d.Interval > 25500*time.Microsecond {
		t.Errorf("interval %s long after the slow checkpoint", d.Interval)
	}
	c.Checkpoint(time.Second)
	if d := c.Look(time.Second); d.Interval != MinBoundInterval {
		t.Errorf("interval %s although the bound cannot be kept", d.Interval)
	}
	// However long a single one took, it is forgotten in the same time.
	for range 300 {
		c.Checkpoint(4 * time.Millisecond)
	}
	if d := c.Look(time.Second); d.Interval < 20*time.Millisecond {
		t.Errorf("interval %s when the bound has long been kept again", d.Interval)
	}
}

// TestSmallBound: a bound of 5 ms leaves a checkpoint of 3 ms an interval that keeps it.
func TestSmallBound(t *testing.T) {
	c := New(Config{Kind: Epoch, LatencyBound: 5 * time.Millisecond})
	const took = 3 * time.Millisecond
	beyond, epochs := 0, 0
	for now := time.Duration(0); now < 10*time.Second; epochs++ {
		period := c.Decision().Interval + took
		if period > 5*time.Millisecond {
			beyond++
		}
		now += period
		c.Checkpoint(took)
		c.Look(now)
	}
	if beyond > 1 { // the first: nothing is known of checkpoints yet
		t.Errorf("%d of %d epochs beyond the bound", beyond, epochs)
	}
}

// TestLateTimers: what makes an epoch longer than interval and checkpoint shortens the interval as
// well.
func TestLateTimers(t *testing.T) {
	c := New(Config{Kind: Epoch, LatencyBound: 30 * time.Millisecond})
	const took, late = 4 * time.Millisecond, 3 * time.Millisecond
	beyond, epochs := 0, 0
	for now := time.Duration(0); now < 10*time.Second; epochs++ {
		period := c.Decision().Interval + took + late
		if period > 30*time.Millisecond {
			beyond++
		}
		now += period
		c.Talked()
		c.Checkpoint(took)
		c.Look(now)
	}
	if 50*beyond > epochs {
		t.Errorf("%d of %d epochs beyond the bound", beyond, epochs)
	}
	// A gap, as while the VM is protected again, is no measure: the interval recovers.
	c.Look(2 * time.Minute)
	for now := 2 * time.Minute; now < 2*time.Minute+10*time.Second; {
		now += c.Decision().Interval + took
		c.Talked()
		c.Checkpoint(took)
		c.Look(now)
	}
	if d := c.Decision(); d.Interval < 15*time.Millisecond {
		t.Errorf("interval %s long after a gap", d.Interval)
	}
}

// TestBoundLeavesTheVMTime: where checkpoints use up the bound, the VM still runs for a fifth of
// the time. A single long checkpoint does not lengthen the epochs after it.
func TestBoundLeavesTheVMTime(t *testing.T) {
	const ms = time.Millisecond
	for _, tt := range []struct {
		name              string
		usual, last, want time.Duration
	}{
		{"as long as the bound", 20 * ms, 20 * ms, 5 * ms},
		{"much longer", 200 * ms, 200 * ms, 10 * ms},
		{"a single long one", 2 * ms, 2 * time.Second, MinBoundInterval},
	} {
		c := New(Config{Kind: Epoch, LatencyBound: 20 * ms})
		for range 100 {
			c.Checkpoint(tt.usual)
		}
		c.Checkpoint(tt.last)
		if got := c.Decision().Interval; got != tt.want {
			t.Errorf("%s: the guest runs for %v, want %v", tt.name, got, tt.want)
		}
	}
}
