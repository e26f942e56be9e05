package pace

import (
	"fmt"
	"math"
	"testing"
	"time"

	"pgregory.net/rapid"
)

const (
	ms       = time.Millisecond
	maxPause = 100 * ms
)

var defaults = Config{Idle: 10 * time.Second, Limit: 16 * mib, MaxPause: maxPause}

// site is a model of two hosts and a VM.
type site struct {
	fixed time.Duration // of a checkpoint
	wire  float64       // bytes per second
	rate  float64       // at which the VM changes memory
	set   float64       // the most that it changes; 0: any amount
}

type outcome struct {
	count   int
	longest time.Duration
	paused  float64 // share of the time
}

// simulate takes checkpoints as the controller and a sampler ask for them.
func (s site) simulate(c *Controller, length time.Duration) (o outcome) {
	const device, samplerDelay = 200 << 10, 40 * ms
	if !c.known {
		c.Checkpoint(0, device, s.fixed, 0)
	}
	begin := c.last
	for now := begin; now < begin+length; o.count++ {
		ran := c.Interval()
		if allowed := float64(c.Allowed()); s.rate > 0 && allowed > 0 && (s.set == 0 || s.set > allowed) {
			ran = min(ran, time.Duration(allowed/s.rate*1e9)+samplerDelay)
		}
		changed := s.rate * ran.Seconds()
		if s.set > 0 {
			changed = min(changed, s.set)
		}
		cost := s.fixed + time.Duration(changed/s.wire*1e9)
		now += ran + cost
		if s.set > 0 && s.set <= 3*changed { // as the sampler sees it
			c.SetRewritten(1)
		}
		if s.set == 0 {
			c.SetDetails(Details{Fresh: uint64(changed)})
		}
		c.Checkpoint(now, device+uint64(changed), cost, 0)
		o.longest, o.paused = max(o.longest, cost), o.paused+float64(cost)
	}
	o.paused /= float64(c.last - begin)
	return o
}

// TestPauseIsBounded: at any rate of new memory the pauses stay short, and the VM loses little more
// time than the network needs for its memory anyway.
func TestPauseIsBounded(t *testing.T) {
	for _, wire := range []float64{112 * mib, 1120 * mib} {
		for _, rate := range []float64{2, 5, 20, 50, 120, 500, 2000} {
			t.Run(fmt.Sprintf("%.0f of %.0f MiB per s", rate, wire/mib), func(t *testing.T) {
				c, s := New(defaults), site{fixed: 6 * ms, wire: wire}
				s.simulate(c, time.Minute)
				s.rate = rate * mib
				if first := s.simulate(c, 20*time.Second); first.longest > maxPause+time.Duration(s.rate/wire*float64(40*ms)) {
					t.Errorf("when the load begins: %+v", first)
				}
				least := s.rate / (s.rate + wire)
				if o := s.simulate(c, time.Minute); o.longest > maxPause || o.paused > 1.25*least+0.01 {
					t.Errorf("%+v; the network alone needs %.2f of the time", o, least)
				}
				if got := c.Slowed(); least > 0.03 && math.Abs(got-least) > least/4 {
					t.Errorf("slowed by %.2f, want about %.2f", got, least)
				}
				s.rate = 0
				if o := s.simulate(c, 30*time.Second); o.count > 10 || c.Interval() != defaults.Idle || c.Slowed() != 0 {
					t.Errorf("after the load: %+v, interval %v, slowed by %.2f", o, c.Interval(), c.Slowed())
				}
			})
		}
	}
}

// TestSecondaryThatLagsNowAndThen: checkpoints that are cheap as a rule stay within the bound when
// all their pages suddenly have to be sent.
func TestSecondaryThatLagsNowAndThen(t *testing.T) {
	c, s := New(defaults), site{fixed: 6 * ms, wire: 112 * mib}
	s.simulate(c, time.Minute)
	lagging, twin := s, s
	lagging.rate, twin.rate, twin.wire = 50*mib, 50*mib, 700*mib
	for range 10 {
		twin.simulate(c, 2*time.Second)
		if o := lagging.simulate(c, ms); o.longest > maxPause {
			t.Fatalf("%+v", o)
		}
	}
}

// TestRewritingVMIsLeftAlone: more checkpoints do not help a VM that changes the same memory
// again and again. It gets none while its pauses are well within the bound, and beyond it only
// those that it can afford.
func TestRewritingVMIsLeftAlone(t *testing.T) {
	for _, set := range []float64{1, 4, 8, 12, 16, 20} {
		c, s := New(defaults), site{fixed: 6 * ms, wire: 350 * mib, rate: 400 * mib, set: set * mib}
		s.simulate(c, time.Minute)
		if o := s.simulate(c, time.Minute); o.paused > 0.011 {
			t.Errorf("%.0f MiB: %+v", set, o)
		}
	}
	anyPrice := defaults
	anyPrice.MaxSlowdown = 1
	c, s := New(anyPrice), site{fixed: 6 * ms, wire: 350 * mib, rate: 400 * mib, set: 500 * mib}
	s.simulate(c, time.Minute)
	if o := s.simulate(c, time.Minute); o.longest > maxPause {
		t.Errorf("500 MiB at any price: %+v", o)
	}
}

// TestSlowHostKeepsRunning: where even an empty checkpoint breaks the bound, the VM is not buried
// in checkpoints.
func TestSlowHostKeepsRunning(t *testing.T) {
	for _, set := range []float64{0.5, 3, 8} {
		c, s := New(defaults), site{fixed: 400 * ms, wire: 20 * mib, rate: 20 * mib, set: set * mib}
		s.simulate(c, 2*time.Minute)
		if o := s.simulate(c, time.Minute); o.paused > 0.15 {
			t.Errorf("%.1f MiB: %+v", set, o)
		}
	}
}

// TestDivergencesDoNotShortenTheInterval: checkpoints that follow each other closely show a high
// rate of change, which a longer run does not have.
func TestDivergencesDoNotShortenTheInterval(t *testing.T) {
	c := New(defaults)
	site{fixed: 6 * ms, wire: 112 * mib}.simulate(c, time.Minute)
	for range 100 {
		c.Checkpoint(c.last+10*ms, mib, 8*ms, 0)
		if d := c.Bound(defaults.Idle); d != defaults.Idle {
			t.Fatalf("interval %v", d)
		}
	}
}

// TestBoundWithAnyMeasurements: the VM always runs between checkpoints, and the idle interval still
// holds.
func TestBoundWithAnyMeasurements(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		c := New(defaults)
		for range rapid.IntRange(1, 30).Draw(t, "checkpoints") {
			now := c.last + time.Duration(rapid.Int64Range(0, int64(time.Hour)).Draw(t, "ran"))
			c.Checkpoint(now, rapid.Uint64Range(0, 1<<40).Draw(t, "bytes"), time.Duration(rapid.Int64Range(0, int64(10*time.Second)).Draw(t, "cost")), 0)
			if d := c.Interval(); d < maxPause/leastRunPart || d > defaults.Idle || c.Allowed() < leastAllowed || c.Slowed() < 0 {
				t.Fatalf("interval %v, %d bytes allowed, slowed by %v", d, c.Allowed(), c.Slowed())
			}
		}
	})
}

// TestSlowRequestIsNotBlamedOnMemory: where the secondary takes seconds to stop, checkpoints in a
// row would help nobody.
func TestSlowRequestIsNotBlamedOnMemory(t *testing.T) {
	c, s := New(defaults), site{fixed: 6 * ms, wire: 112 * mib, rate: 2 * mib}
	s.simulate(c, time.Minute)
	usual := c.Interval()
	for range 20 {
		const request = 2 * time.Second
		ran := c.Interval() + request
		changed := s.rate * ran.Seconds()
		stop := s.fixed + time.Duration(changed/s.wire*1e9)
		c.SetDetails(Details{Request: request})
		c.Checkpoint(c.last+ran+stop, uint64(changed), request+stop, 0)
	}
	if c.Interval() < usual/4 || c.Slowed() > 0.1 {
		t.Errorf("interval %v, usually %v; paused for %.2f of the time", c.Interval(), usual, c.Slowed())
	}
}

// TestFirstMissesFit: the secondary has had all pages so far. The first checkpoint for which it
// lacks half of them is in time too.
func TestFirstMissesFit(t *testing.T) {
	const fixed, rate, perEqualByte = 6 * ms, 100 * mib, 1.5
	c := New(defaults)
	for range 200 {
		ran := min(c.Interval(), time.Duration(float64(c.Allowed())/rate*1e9))
		changed := rate * ran.Seconds()
		cost := fixed + time.Duration(changed*perEqualByte)
		c.SetDetails(Details{Wire: 1 + uint64(changed/50), Fresh: uint64(changed)})
		c.Checkpoint(c.last+ran+cost, uint64(changed), cost, 0)
	}
	if cost := fixed + time.Duration(float64(c.Allowed())*(perEqualByte+assumedPerByte/2)); cost > maxPause {
		t.Errorf("%d MiB may change, which would take %v", c.Allowed()>>20, cost)
	}
}

// TestBurstsFit: a VM that reads a file is fast and slow by turns. A slow epoch must not make the
// next interval long.
func TestBurstsFit(t *testing.T) {
	const fixed, wire = 6 * ms, 112 * mib
	c := New(defaults)
	c.Checkpoint(0, 0, fixed, 0)
	c.Checkpoint(50*ms+fixed+45*ms, 5*mib, fixed+45*ms, 0)
	for i := range 100 {
		ran := c.Interval()
		changed := []float64{30 * mib, 200 * mib}[i%2] * ran.Seconds()
		cost := fixed + time.Duration(changed/wire*1e9)
		c.SetDetails(Details{Fresh: uint64(changed)})
		if c.Checkpoint(c.last+ran+cost, uint64(changed), cost, 0); i > 2 && cost > maxPause {
			t.Fatalf("checkpoint %d takes %v, after an interval of %v", i, cost, ran)
		}
	}
}

// TestSmallServiceIsLeftAlone: a service touches its few MiB right after each checkpoint, and then
// no more. The sampler has too few pages of it to see that they are rewritten.
func TestSmallServiceIsLeftAlone(t *testing.T) {
	const fixed, wire, set, rate = 20 * ms, 112 * mib, 3 * mib, 30 * mib
	c := New(defaults)
	c.Checkpoint(0, 0, fixed, 0)
	c.Checkpoint(time.Second, 0, fixed, 0)
	count := 0
	for ran := 300 * ms; c.last < time.Minute; ran = c.Interval() {
		changed := min(rate*ran.Seconds(), set)
		cost := fixed + time.Duration(changed/wire*1e9)
		c.Checkpoint(c.last+ran+cost, uint64(changed), cost, 0)
		count++
	}
	if count > 15 {
		t.Errorf("%d checkpoints in a minute, and then an interval of %v", count, c.Interval())
	}
}

// simulateLag takes checkpoints of a VM whose secondary loses some time after each. The pages of
// that time cross a wire of 1 Gbit/s, and the others are found. It returns their share.
func simulateLag(c *Controller, rate float64, lag time.Duration, checkpoints int) (found float64) {
	const device, fixed, wire, memory = 200 << 10, 6 * ms, 112 * mib, 700 * mib
	if !c.known {
		c.Checkpoint(0, device, fixed, 0)
	}
	var all float64
	for range checkpoints {
		ran := min(c.Interval(), time.Duration(float64(c.Allowed())/rate*1e9)+40*ms)
		changed, missed := rate*ran.Seconds(), rate*min(lag, ran).Seconds()
		cost := fixed + time.Duration((missed/wire+(changed-missed)/memory)*1e9)
		c.SetDetails(Details{Wire: device + uint64(missed), Fresh: uint64(changed)})
		c.Checkpoint(c.last+ran+cost, device+uint64(changed), cost, 0)
		all, found = all+changed, found+changed-missed
	}
	return found / all
}

// TestMissedPagesDoNotLast: checkpoints that lack pages are more frequent, which leaves a secondary
// less time to make them. The controller finds its way out of that as soon as the secondary lags by
// at most 3 MiB, and what came before matters only up to a lag of 4 MiB.
func TestMissedPagesDoNotLast(t *testing.T) {
	for _, rate := range []float64{12, 20, 50, 120} {
		for behind := 0.0; behind <= 8; behind += 0.25 { // MiB
			var found [2]float64
			for i, before := range []time.Duration{0, time.Hour} {
				c, lag := New(defaults), time.Duration(behind/rate*1e9)
				simulateLag(c, rate*mib, before, 200)
				simulateLag(c, rate*mib, lag, 20)
				found[i] = simulateLag(c, rate*mib, lag, 100)
			}
			t.Logf("%.0f MiB/s, %.2f MiB behind: %.2f found after a time without misses, %.2f after one without hits", rate, behind, found[0], found[1])
			if behind <= 3 && found[1] < 0.6 || (behind <= 3 || behind >= 4) && found[1] < found[0]-0.1 {
				t.Errorf("%.0f MiB/s, %.2f MiB behind: %.2f", rate, behind, found)
			}
		}
	}
}
