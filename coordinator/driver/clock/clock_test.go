package clock

import (
	"math/rand/v2"
	"testing"
	"time"
)

// guest is a guest with a clock, whose VM is paused regularly, and an agent that takes its time.
type guest struct {
	every, pause time.Duration // a pause, and the time from one to the next
	answer       time.Duration // of the agent to a question, twice as long at worst
	// of the agent with a correction, which works after half of it to all of it
	busy time.Duration
	// it is in use for that long, and then as long without a pause; 0: always
	used   time.Duration
	untold time.Duration // what each pause takes before QEMU tells of it
	prompt bool          // the agent sets the clock when it reads it
}

// follow lets the keeper look after the guest for a time. It returns the greatest distance of the
// clocks after the first correction, how far from the truth the keeper's lag was in the mean, and
// how many corrections there were.
func (g guest) follow(k *Keeper, d time.Duration) (worst, wrong time.Duration, sets int) {
	const step = time.Millisecond
	rnd := rand.New(rand.NewPCG(1, 2))
	vary := func(d time.Duration) time.Duration { return d/2 + time.Duration(rnd.Int64N(int64(d)+1)) }
	var lag time.Duration
	var asked, answers, works, free time.Duration // moments; 0: not under way
	var read, by time.Duration
	next := g.every
	compared := 0
	for now := step; now < d; now += step {
		if now >= next {
			if g.used == 0 || now/g.used%2 == 0 {
				lost := vary(g.pause)
				lag += lost + g.untold
				k.Lost(now, lost)
			}
			next += vary(g.every)
		}
		if works != 0 && now >= works {
			lag, works = lag-by, 0
			sets++
		}
		if sets > 0 {
			worst = max(worst, lag, -lag)
			said, _ := k.Lag()
			wrong += (said - lag).Abs()
			compared++
		}
		if free != 0 && now >= free {
			k.Done()
			free = 0
		}
		switch {
		case now < free:
		case answers != 0 && now >= answers:
			took := now - asked
			answers = 0
			if g.prompt {
				k.Followed(now, read+time.Duration(rnd.Int64N(int64(took)))-took/2, took/2, by, took)
				continue
			}
			var ahead time.Duration
			if by, ahead = k.Measured(now, read+time.Duration(rnd.Int64N(int64(took)))-took/2, took/2, g.answer+g.busy); by > 0 {
				k.Set(now, ahead)
				busy := vary(g.busy)
				works, free = now+busy/2+time.Duration(rnd.Int64N(int64(busy)/2)), now+busy
			}
		case answers == 0 && now%(50*step) == 0 && k.Due(now):
			asked, answers, read = now, now+vary(g.answer)+step, lag
			if g.prompt {
				by = max(lag+k.Lead(now), 0)
				lag -= by
				sets++
			}
		}
	}
	return worst, wrong / time.Duration(max(compared, 1)), sets
}

// TestWithinBound: whatever checkpoints take from the guest, its clock stays within the bound, and
// a guest that loses next to nothing is left alone.
func TestWithinBound(t *testing.T) {
	ms := time.Millisecond
	for _, c := range []struct {
		name string
		guest
		few, many int // corrections in two minutes
	}{
		{"lockstep, nothing differs", guest{10 * time.Second, 6 * ms, ms, time.Second, 0, 0, false}, 1, 3},
		{"lockstep, an answer a second differs", guest{time.Second, 20 * ms, ms, 200 * ms, 0, 0, false}, 30, 80},
		{"the same, emulated", guest{time.Second, 50 * ms, 10 * ms, 200 * ms, 0, 0, false}, 60, 130},
		{"epoch", guest{25 * ms, ms, ms, 100 * ms, 0, 0, false}, 40, 200},
		{"epoch, emulated", guest{29 * ms, 4300 * time.Microsecond, 5 * ms, 200 * ms, 0, 0, false}, 100, 400},
		{"epoch, emulated and busy", guest{40 * ms, 8 * ms, 20 * ms, 150 * ms, 0, 0, false}, 100, 600},
		{"the same, a slow agent", guest{40 * ms, 8 * ms, 60 * ms, 150 * ms, 0, 0, false}, 100, 600},
		{"the same, used now and then", guest{40 * ms, 8 * ms, 20 * ms, 150 * ms, 3 * time.Second, 0, false}, 50, 600},
		{"epoch, processors that stop late", guest{40 * ms, 8 * ms, 20 * ms, 150 * ms, 0, 4 * ms, false}, 100, 600},
		{"lockstep, the same", guest{time.Second, 50 * ms, 10 * ms, 200 * ms, 0, 10 * ms, false}, 60, 130},
		{"lockstep, a prompt agent", guest{time.Second, 50 * ms, 10 * ms, 0, 0, 10 * ms, true}, 60, 130},
		{"epoch, emulated and busy, a prompt agent", guest{40 * ms, 12 * ms, 10 * ms, 0, 0, 4 * ms, true}, 100, 1200},
		{"the same, used now and then", guest{40 * ms, 12 * ms, 10 * ms, 0, 3 * time.Second, 4 * ms, true}, 50, 1200},
	} {
		var k Keeper
		worst, wrong, sets := c.follow(&k, 2*time.Minute)
		t.Logf("%s: %v at most, the keeper %v off in the mean, set %d times", c.name, worst, wrong, sets)
		if wrong > Bound/5 {
			t.Errorf("%s: what the keeper knew of the clock was %v wrong in the mean", c.name, wrong)
		}
		if worst > Bound {
			t.Errorf("%s: the clock was %v away, more than %v", c.name, worst, Bound)
		}
		if sets < c.few || sets > c.many {
			t.Errorf("%s: set %d times, want %d to %d", c.name, sets, c.few, c.many)
		}
	}
}

// TestOneLongPause: a clock that has lost much once is set to the host's, not ahead of it.
func TestOneLongPause(t *testing.T) {
	var k Keeper
	k.Measured(time.Second, 0, time.Millisecond, time.Second)
	k.Lost(1400*time.Millisecond, 400*time.Millisecond) // such as that of the first copy
	if step, ahead := k.Measured(1500*time.Millisecond, 400*time.Millisecond, time.Millisecond, time.Second); step < 398*time.Millisecond || ahead != 0 {
		t.Errorf("set by %v, %v ahead", step, ahead)
	}
}

// TestPause: after a long pause the clock is set at once, and what the status shows is true
// meanwhile.
func TestPause(t *testing.T) {
	var k Keeper
	if _, ok := k.Lag(); ok || !k.Due(0) {
		t.Error("before the first measurement the clock is known")
	}
	k.Measured(time.Second, 0, time.Millisecond, time.Second)
	if k.Due(2 * time.Second) {
		t.Error("asked again at once")
	}
	k.Lost(2*time.Second, time.Hour)
	if lag, ok := k.Lag(); lag != time.Hour || !ok || !k.Due(2*time.Second) {
		t.Errorf("after a pause of an hour: %v behind", lag)
	}
	k.Failed(2 * time.Second)
	if k.Due(3*time.Second) || !k.Due(20*time.Second) {
		t.Error("an agent that does not answer is asked all the time, or never again")
	}
	if step, _ := k.Measured(20*time.Second, time.Hour, time.Millisecond, time.Second); step < time.Hour {
		t.Error("the clock is not set")
	}
	if step, _ := k.Measured(21*time.Second, -time.Hour, time.Millisecond, time.Second); step != 0 {
		t.Error("a clock that is ahead is set back")
	}
	if step, _ := k.Measured(22*time.Second, 40*time.Millisecond, 30*time.Millisecond, time.Second); step != 0 {
		t.Error("a clock is set that may be right")
	}
}

// TestLossEnds: a clock that is set ahead of what the guest loses stays within the bound if the
// guest loses nothing more.
func TestLossEnds(t *testing.T) {
	var k Keeper
	now := time.Duration(0)
	for range 100 {
		now += 40 * time.Millisecond
		k.Lost(now, 20*time.Millisecond)
	}
	if step, ahead := k.Measured(now, 300*time.Millisecond, time.Millisecond, time.Second); ahead == 0 || ahead >= Bound || step < 300*time.Millisecond {
		t.Errorf("set by %v, %v ahead", step, ahead)
	}
}

// TestLateAnswer: the agent reads the clock at once, but its answer is late, so the lag seems larger
// than it is. A clock that got ahead by that would never be set back.
func TestLateAnswer(t *testing.T) {
	const lag = 3 * time.Second
	for _, late := range []time.Duration{0, 100 * time.Millisecond, 400 * time.Millisecond, 2 * time.Second} {
		var k Keeper
		if step, _ := k.Measured(late, lag+late/2, late/2, firstSet); step == 0 || step-lag > Bound {
			t.Errorf("after an answer that is %v late, a lag of %v gets a step of %v", late, lag, step)
		}
	}
}
