package pace

import (
	"fmt"
	"testing"
	"time"
)

// load is what a VM of real speed does to its memory. Rates are in MiB per second of run time.
type load struct {
	heap, heapRate float64 // it rewrites so many MiB, round and round
	newRate        float64 // and fills memory that it has not used for long
	zeros          bool    // the heap gets zeros, which the sampler does not see
}

// machine is a VM on two hosts. It knows its pages as the sampler does, one for each MiB.
type machine struct {
	c     *Controller
	fixed time.Duration
	wire  float64       // MiB per second
	epoch time.Duration // the interval of epochs; 0: lockstep

	now, ran time.Duration
	turns    int
	at       float64 // in the heap, MiB
	pages    map[int]change
}

type change struct {
	turn  int
	began time.Duration
}

func newMachine(cfg Config, fixed time.Duration, wire float64) *machine {
	m := &machine{c: New(cfg), fixed: fixed, wire: wire, pages: map[int]change{}}
	m.c.Checkpoint(0, deviceState, fixed, 0)
	m.run(load{}, time.Minute)
	return m
}

const (
	deviceState = 200 << 10
	zeroRate    = 3600 // MiB per second at which checkpoints handle zeros
)

// run takes checkpoints as the controller and the sampler ask for them.
func (m *machine) run(l load, length time.Duration) (o outcome) {
	begin := m.now
	for ; m.now < begin+length; o.count++ {
		cost := m.takeTurn(l, m.planTurn(l))
		o.longest, o.paused = max(o.longest, cost), o.paused+float64(cost)
	}
	o.paused /= float64(m.now - begin)
	return o
}

func (m *machine) planTurn(l load) time.Duration {
	ran := m.c.Interval()
	if m.epoch != 0 {
		ran = m.c.Bound(m.epoch)
	}
	if l.zeros {
		l.heap = 0
	}
	for d := 40 * ms; d < ran && m.c.Allowed() != 0; d += 40 * ms {
		if (min(l.heapRate*d.Seconds(), l.heap)+l.newRate*d.Seconds())*mib >= float64(m.c.Allowed()) {
			return d
		}
	}
	return ran
}

func (m *machine) takeTurn(l load, ran time.Duration) (cost time.Duration) {
	m.turns++
	heap, fresh := min(l.heapRate*ran.Seconds(), l.heap), l.newRate*ran.Seconds()
	d, data := Details{Usual: m.epoch}, fresh
	if l.zeros {
		d.Zeros, cost = uint64(heap*256), time.Duration(heap/zeroRate*1e9)
	} else {
		data += heap
		weight, again := m.sampleHeap(l, heap)
		fresh += weight
		m.c.SetRewritten(min(again/max(data, 1), 1))
	}
	m.at += l.heapRate * ran.Seconds()
	cost += m.fixed + time.Duration(data/m.wire*1e9)
	m.now, m.ran = m.now+ran+cost, m.ran+ran
	d.Fresh = uint64(fresh * mib)
	m.c.SetDetails(d)
	m.c.Checkpoint(m.now, deviceState+uint64(data*mib)+9*d.Zeros, cost, 0)
	return cost
}

// sampleHeap returns how many of the next MiB of the heap are fresh, and how many were just sent.
func (m *machine) sampleHeap(l load, changed float64) (fresh, again float64) {
	horizon := defaults.Idle
	if m.epoch != 0 {
		horizon = m.epoch
	}
	for i := int(m.at); i < int(m.at+changed); i++ {
		page := i % int(l.heap)
		last, known := m.pages[page]
		switch {
		case !known:
			fresh++
		case last.turn < m.turns-1:
			fresh += min(divide(m.ran-last.began, horizon), 1)
		}
		if known && last.turn >= m.turns-2 {
			again++
		}
		m.pages[page] = change{m.turns, m.ran}
	}
	return fresh, again
}

// hosts are pairs of them, from quiet to overloaded.
var hosts = []struct {
	fixed time.Duration
	wire  float64
}{{3 * ms, 112}, {15 * ms, 112}, {40 * ms, 112}, {5 * ms, 900}}

// runUnbounded returns what a load costs without a longest pause.
func runUnbounded(fixed time.Duration, wire float64, l load) outcome {
	m := newMachine(Config{Idle: defaults.Idle, Limit: defaults.Limit}, fixed, wire)
	m.run(l, 30*time.Second)
	return m.run(l, 3*time.Minute)
}

// TestPriceIsLimited: whatever a VM does, the bound takes at most a tenth of its time. Where the
// pauses are long anyway, it takes nothing.
func TestPriceIsLimited(t *testing.T) {
	for _, h := range hosts {
		for _, heap := range []float64{0, 8, 14, 64, 256, 1024} {
			for _, rate := range []float64{20, 100, 200, 1000, 5000} {
				for _, l := range []load{{heap, rate, 0, false}, {heap, rate, 20, false}, {heap, rate, 0, true}} {
					free, m := runUnbounded(h.fixed, h.wire, l), newMachine(defaults, h.fixed, h.wire)
					m.run(l, time.Minute)
					o, name := m.run(l, 3*time.Minute), fmt.Sprintf("%+v, %+v", h, l)
					if o.paused > free.paused+0.105 {
						t.Errorf("%s: %+v; without a bound %+v", name, o, free)
					}
					if o = m.run(l, time.Minute); o.longest > max(maxPause, free.longest/2) && o.paused > free.paused+0.02 {
						t.Errorf("%s: pays for nothing: %+v; without a bound %+v", name, o, free)
					}
				}
			}
		}
	}
}
