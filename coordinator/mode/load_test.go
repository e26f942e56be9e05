package mode

import (
	"testing"
	"time"
)

// playEpochs runs a pair whose output always differs, and whose trials of lockstep take tried. It
// returns when each trial began. perEpoch is how many frames an epoch releases.
func playEpochs(length, tried time.Duration, perEpoch func(now time.Duration) int) (trials []time.Duration) {
	const cost = 5 * time.Millisecond
	c := New(Config{Kind: Adaptive}, 0)
	for now := time.Duration(0); now < length; {
		was := c.Decision()
		if was.Buffered || c.starting {
			now += was.Interval + cost
			c.Checkpoint(cost, false)
			c.Waited(perEpoch(now), 0)
		} else {
			now += tried
			c.Checkpoint(cost, true)
			c.Waited(trialFrames, trialFrames*tried)
		}
		if d := c.Look(now); was.Buffered && d.Trial {
			trials = append(trials, now)
		}
	}
	return trials
}

// TestTrialFollowsAnotherLoad: after minutes in epochs, lockstep is tried soon after the clients change,
// or after the last trial if that was later.
func TestTrialFollowsAnotherLoad(t *testing.T) {
	const tried, soon = 200 * time.Millisecond, 3500 * time.Millisecond
	for _, after := range []int{0, 3, 30} {
		for change := 5 * time.Minute; change < 5*time.Minute+lastTrial; change += 1700 * time.Millisecond {
			trials := playEpochs(change+soon, tried, func(now time.Duration) int {
				if now < change {
					return 8
				}
				return after
			})
			if last := trials[len(trials)-1]; last < change {
				t.Errorf("%d frames per epoch from %s on: the last trial was at %s", after, change, last)
			}
		}
	}
}

// TestTrialsStayCheap: a steady load gets few trials, and one that changes all the time loses an eighth at most.
func TestTrialsStayCheap(t *testing.T) {
	const length, tried = 10 * time.Minute, 400 * time.Millisecond
	if n := len(playEpochs(length, tried, func(now time.Duration) int { return 8 + int(now/time.Second%3) })); n > 45 {
		t.Errorf("a steady load: %d trials", n)
	}
	bursts := func(now time.Duration) int { return 20 * int(now/(1500*time.Millisecond)%2) }
	if n := len(playEpochs(length, tried, bursts)); time.Duration(n)*tried > length/8 {
		t.Errorf("bursts: %d trials", n)
	}
}
