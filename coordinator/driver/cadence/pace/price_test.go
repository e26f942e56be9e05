package pace

import (
	"fmt"
	"math"
	"math/rand/v2"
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
	// diverges is the run time after which output differs; 0: never.
	diverges time.Duration
	// lag is the time in which the sampler reads all of its pages. unseen is what it has yet to
	// find, in MiB.
	lag    time.Duration
	unseen float64
	random *rand.Rand
	found  float64 // share of the changes that digests find, if the secondary is in step
	// runsAhead lets the VM resume when QEMU has written its state. ahead is for how long it last
	// did.
	runsAhead bool
	ahead     time.Duration

	now, ran time.Duration
	turns    int
	forced   int     // the newest turn that a divergence ended
	at       float64 // in the heap, MiB
	pages    map[int]change
}

type change struct {
	turn  int
	began time.Duration
}

func newMachine(cfg Config, fixed time.Duration, wire float64) *machine {
	m := &machine{c: New(cfg), fixed: fixed, wire: wire, pages: map[int]change{}, random: rand.New(rand.NewPCG(1, 1))}
	m.c.Checkpoint(0, deviceState, fixed, 0)
	m.run(load{}, time.Minute)
	return m
}

const (
	deviceState = 200 << 10
	writeRate   = 1600 // MiB per second at which QEMU writes its state
	zeroRate    = 3600 // MiB per second at which checkpoints handle zeros
	digestRate  = 200  // the same for pages that digests find, unless the wire is faster
)

// run takes checkpoints as the controller and the sampler ask for them.
func (m *machine) run(l load, length time.Duration) (o outcome) {
	begin := m.now
	for ; m.now < begin+length; o.count++ {
		cost := m.takeTurn(l, m.planTurn(l))
		o.longest, o.paused = max(o.longest, cost), o.paused+float64(cost-m.ahead)
	}
	o.paused /= float64(m.now - begin)
	return o
}

func (m *machine) planTurn(l load) time.Duration {
	ran := m.c.Interval()
	if m.epoch != 0 {
		ran = m.c.Bound(m.epoch)
	}
	if ran += m.ahead; m.diverges != 0 {
		ran = min(ran, m.diverges-m.ran%m.diverges)
	}
	if l.zeros {
		l.heap = 0
	}
	for d := m.ahead + 40*ms; d < ran && m.c.Allowed() != 0; d += 40 * ms {
		if (min(l.heapRate*d.Seconds(), l.heap)+l.newRate*d.Seconds())*mib >= float64(m.c.Allowed()) {
			return d
		}
	}
	return ran
}

func (m *machine) takeTurn(l load, ran time.Duration) (cost time.Duration) {
	m.turns++
	heap, fresh := min(l.heapRate*ran.Seconds(), l.heap), l.newRate*ran.Seconds()
	d, data := Details{Usual: m.epoch, Forced: m.diverges != 0 && (m.ran+ran)%m.diverges == 0}, fresh
	if l.zeros {
		d.Zeros, cost = uint64(heap*256), time.Duration(heap/zeroRate*1e9)
	} else {
		data += heap
		weight, again := m.sampleHeap(l, heap)
		fresh += weight
		m.c.SetRewritten(min(again/max(data, 1), 1))
	}
	m.at += l.heapRate * ran.Seconds()
	equal := data * m.found * max(1-2*divide(m.ahead, ran), 0) // a late secondary lacks pages
	cost += m.fixed + time.Duration(((data-equal)/m.wire+equal/max(digestRate, m.wire))*1e9)
	if m.found > 0 {
		d.Equal, d.Wire = uint64(equal*mib), deviceState+uint64((data-equal)*mib)
	}
	if m.runsAhead && !m.c.Brakes {
		d.Ahead = max(cost-m.fixed/3-time.Duration(max(data/writeRate, (data-256)/m.wire)*1e9), 0)
	}
	m.now, m.ran, m.ahead = m.now+ran+cost-m.ahead, m.ran+ran, d.Ahead
	// The sampler finds whole MiB, some by chance and some late.
	m.unseen += fresh
	found := min(math.Floor(m.unseen*min(divide(ran+cost, m.lag), 1)+3*m.random.Float64()-1), m.unseen+2)
	if fresh < 1 && m.lag == 0 {
		found = fresh
	}
	found = max(found, 0)
	m.unseen, d.Fresh = m.unseen-found, uint64(found*mib)
	if m.c.SetDetails(d); d.Forced {
		m.forced = m.turns
	}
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
		case known && last.turn == m.turns-1:
		case last.turn <= m.forced:
			fresh++
		default:
			fresh += min(divide(m.ran-last.began, horizon), 1)
		}
		if known && last.turn >= m.turns-2 {
			again++
		}
		m.pages[page] = change{m.turns, m.ran}
	}
	return fresh, again
}

// hosts are the conditions of a VM's two hosts, from quiet to overloaded.
var hosts = []struct {
	fixed time.Duration
	wire  float64
}{{3 * ms, 112}, {15 * ms, 112}, {40 * ms, 112}, {5 * ms, 900}}

// runUnbounded returns what a load costs without a longest pause.
func runUnbounded(fixed time.Duration, wire float64, l load) outcome {
	m := newMachine(Config{Idle: defaults.Idle, Limit: defaults.Limit}, fixed, wire)
	m.run(l, 20*time.Second)
	return m.run(l, 40*time.Second)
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

// TestNewMemoryKeepsItsBound: each page is sent once either way, so short pauses cost little. That
// holds for a large VM too, whose sampler is late.
func TestNewMemoryKeepsItsBound(t *testing.T) {
	const saved = 1.0 / 60 // a second of the minute
	for _, h := range hosts {
		for _, rate := range []float64{2, 20, 50, 120, 500} {
			for _, lag := range []time.Duration{0, 500 * ms} {
				l, m := load{newRate: rate}, newMachine(defaults, h.fixed, h.wire)
				m.lag = lag
				// Where an empty checkpoint is long, the bound is too dear, but pauses grow only as
				// far as needed.
				longest := max(maxPause, 8*h.fixed)
				first, o, free := m.run(l, 5*time.Second), m.run(l, time.Minute), runUnbounded(h.fixed, h.wire, l)
				if unseen := scale(40*ms, rate/h.wire); first.longest > longest+unseen || o.longest > longest || o.paused > free.paused+0.1+saved {
					t.Errorf("%+v, %.0f MiB/s, sampler %v late: first %+v, then %+v; without a bound %+v", h, rate, lag, first, o, free)
				}
			}
		}
	}
}

// TestAffordableHeapsKeepTheirBound: a VM that needs seconds for a round through its memory, or
// writes zeros slowly, sends little of it again.
func TestAffordableHeapsKeepTheirBound(t *testing.T) {
	for _, c := range []struct {
		wire float64
		load load
	}{{112, load{heap: 1024, heapRate: 100}}, {900, load{heap: 256, heapRate: 50}}, {112, load{heap: 1536, heapRate: 200, zeros: true}}} {
		m := newMachine(defaults, 3*ms, c.wire)
		m.run(c.load, 20*time.Second)
		if o := m.run(c.load, 3*time.Minute); o.longest > maxPause || runUnbounded(3*ms, c.wire, c.load).longest < 2*maxPause {
			t.Errorf("%+v: %+v", c, o)
		}
	}
}

// TestBurstsGetShortPauses: a VM that has been quiet has saved up for short pauses.
func TestBurstsGetShortPauses(t *testing.T) {
	m, burst := newMachine(defaults, 3*ms, 112), load{heap: 32, heapRate: 100}
	for range 10 {
		if o := m.run(burst, 1500*ms); o.longest > maxPause {
			t.Fatalf("%+v", o)
		}
		m.run(load{}, 15*time.Second)
	}
}

// TestLimitIsASetting: at any price, a VM that rewrites its heap keeps the bound and hardly runs.
func TestLimitIsASetting(t *testing.T) {
	l := load{heap: 256, heapRate: 60} // 35 % in short turns, and 19 % without a bound
	for limit, kept := range map[float64]bool{0.01: false, 0.1: false, 0.25: true, 1: true} {
		cfg := defaults
		cfg.MaxSlowdown = limit
		m := newMachine(cfg, 3*ms, 112)
		m.run(l, time.Minute)
		if o := m.run(l, time.Minute); kept != (o.longest <= maxPause) || kept == m.c.Relaxed {
			t.Errorf("limit %.2f: %+v, relaxed: %t", limit, o, m.c.Relaxed)
		}
	}
}

// TestEpochsKeepTheirInterval: the bound shortens them only within the limit.
func TestEpochsKeepTheirInterval(t *testing.T) {
	for _, epoch := range []time.Duration{25 * ms, time.Second} {
		for _, l := range []load{{heap: 14, heapRate: 5000}, {heap: 64, heapRate: 1000}, {newRate: 500}} {
			var o [2]outcome
			for i, cfg := range []Config{defaults, {Idle: defaults.Idle}} {
				m := newMachine(cfg, 3*ms, 112)
				m.epoch = epoch
				m.run(l, 30*time.Second)
				o[i] = m.run(l, 2*time.Minute)
			}
			if o[0].paused > o[1].paused+0.105 || l.heap == 0 && o[0].longest > maxPause {
				t.Errorf("epochs of %v, %+v: %+v; without a bound %+v", epoch, l, o[0], o[1])
			}
		}
	}
}

// TestDivergencesAreNotCharged: their checkpoints come anyway. They do not hide the end of a load
// either.
func TestDivergencesAreNotCharged(t *testing.T) {
	m, service := newMachine(defaults, 3*ms, 112), load{heap: 6, heapRate: 1000}
	m.diverges = 30 * ms
	if m.run(service, time.Minute); m.c.price.balance != m.c.price.computeSavings() {
		t.Errorf("%v are left", m.c.price.balance)
	}
	m.diverges = time.Second
	if m.run(load{heap: 64, heapRate: 1000}, time.Minute); !m.c.Relaxed {
		t.Error("a heap keeps its short turns")
	}
	if m.run(service, 15*time.Second); m.c.Relaxed {
		t.Error("the bound has not returned")
	}
}

// TestDivergencesKeepTheLimit: without a bound, each of them would send the heap. The price counts
// from there.
func TestDivergencesKeepTheLimit(t *testing.T) {
	for _, every := range []time.Duration{100 * ms, 500 * ms, 3 * time.Second} {
		for _, l := range []load{{heap: 16, heapRate: 1000}, {heap: 64, heapRate: 100}, {heap: 64, heapRate: 1000}, {heap: 500, heapRate: 1000}} {
			var o [2]outcome
			for i, cfg := range []Config{defaults, {Idle: defaults.Idle, Limit: defaults.Limit}} {
				m := newMachine(cfg, 3*ms, 112)
				m.diverges = every
				m.run(l, 30*time.Second)
				o[i] = m.run(l, 2*time.Minute)
			}
			if o[0].paused > o[1].paused+0.105 {
				t.Errorf("a divergence every %v, %+v: %+v; without a bound %+v", every, l, o[0], o[1])
			}
		}
	}
}

// TestLoadsThatChange: over any series of loads the limit holds, but for a round through each new
// heap, which looks like new memory. Afterwards, new memory has its bound again.
func TestLoadsThatChange(t *testing.T) {
	for seed := range uint64(200) {
		m, random := newMachine(defaults, 5*ms, 112), rand.New(rand.NewPCG(seed, 0))
		pick := func(from ...float64) float64 { return from[random.IntN(len(from))] }
		var loads []load
		lost, allowed := 0.0, m.c.price.computeSavings().Seconds()
		for range 1 + random.IntN(5) {
			l := load{pick(0, 4, 12, 30, 64, 200, 500), pick(10, 80, 400, 3000), pick(0, 0, 5, 60), random.IntN(4) == 0}
			began := m.now
			o := m.run(l, time.Duration(1+random.IntN(90))*time.Second)
			took, free := (m.now - began).Seconds(), runUnbounded(m.fixed, m.wire, l)
			loads, lost = append(loads, l), lost+o.paused*took
			// A sudden load is seen after 40 ms, and the share of fresh memory is an average.
			allowed += (free.paused+0.1)*took + (l.heap+min(l.heap, l.heapRate*0.04)+freshMemory/mib)/m.wire
		}
		if lost > allowed {
			t.Errorf("%+v: paused for %.1f s, and %.1f s are allowed", loads, lost, allowed)
		}
		filling := load{newRate: 50}
		m.run(filling, 30*time.Second)
		if o := m.run(filling, 10*time.Second); o.longest > maxPause {
			t.Errorf("%+v: new memory afterwards: %+v", loads, o)
		}
	}
}

// TestRunningAhead: the VM loses no more than the limit, or than a VM that waits for each
// checkpoint. Its clients wait no longer, also if it changes memory faster than the wire carries
// it.
func TestRunningAhead(t *testing.T) {
	for _, h := range hosts {
		for _, heap := range []float64{0, 8, 64, 256} {
			for _, rate := range []float64{2, 20, 50, 120, 500} {
				l := load{heap: heap, heapRate: rate}
				if heap == 0 {
					l = load{newRate: rate}
				}
				measure := func(runsAhead bool) outcome {
					m := newMachine(defaults, h.fixed, h.wire)
					m.runsAhead = runsAhead
					m.run(l, time.Minute)
					return m.run(l, time.Minute)
				}
				waiting, ahead := measure(false), measure(true)
				if ahead.longest > max(maxPause, waiting.longest*11/10) || ahead.paused > max(waiting.paused+0.02, 0.12) || rate == 20 && heap == 0 && ahead.paused > waiting.paused*0.6 {
					t.Errorf("%+v, %+v: %+v; without running ahead %+v", h, l, ahead, waiting)
				}
			}
		}
	}
}

// TestEqualPagesKeepTheCopiesInStep: a secondary that began each short run late would lack many of
// them. That does no harm if the wire can carry them.
func TestEqualPagesKeepTheCopiesInStep(t *testing.T) {
	for _, x := range []struct {
		name           string
		lacking        []time.Duration // costs of earlier checkpoints, which sent 6 MiB each
		changed, equal uint64          // MiB in 120 ms
		cost           time.Duration
		brakes         bool
	}{
		{"an upload", nil, 6, 3, 40 * ms, false},
		{"an upload on a wire of 1 Gbit/s", []time.Duration{66 * ms}, 5, 3, 40 * ms, false},
		{"an upload after the host was busy once", []time.Duration{66 * ms, 150 * ms}, 5, 3, 40 * ms, false},
		{"an upload on a wire of 250 Mbit/s", []time.Duration{220 * ms}, 5, 4, 40 * ms, true},
		{"an upload whose checkpoints take most of its run", nil, 6, 3, 100 * ms, true},
		{"a read", nil, 12, 10, 40 * ms, true},
		{"a read on a wire of 10 Gbit/s", []time.Duration{12 * ms}, 12, 10, 40 * ms, false},
		{"as many changes that digests do not find", nil, 12, 0, 40 * ms, false},
	} {
		c, now := New(defaults), time.Duration(0)
		c.Checkpoint(now, deviceState, 5*ms, 0)
		take := func(changed, equal uint64, cost time.Duration) {
			now += 120*ms + cost
			c.SetDetails(Details{Equal: equal << 20, Wire: (changed - equal) << 20, Fresh: changed << 20})
			c.Checkpoint(now, deviceState+changed<<20, cost, 0)
		}
		for _, cost := range x.lacking {
			take(6, 0, cost)
		}
		for range 10 {
			take(x.changed, x.equal, x.cost)
		}
		if c.Brakes != x.brakes {
			t.Errorf("%s: brakes: %t", x.name, c.Brakes)
		}
	}
}

// TestBrakeOnlyWhereNeeded: a VM whose changes the wire carries loses little time. The clients of
// any VM wait no longer than the bound, or than with a VM that waits for each checkpoint.
func TestBrakeOnlyWhereNeeded(t *testing.T) {
	for _, wire := range []float64{28, 56, 112, 1000} {
		for _, x := range []struct{ rate, found float64 }{{25, 0.6}, {25, 0.95}, {60, 0.95}, {200, 0.95}} {
			l := load{newRate: x.rate}
			measure := func(runsAhead bool) outcome {
				m := newMachine(defaults, 10*ms, wire)
				m.runsAhead = runsAhead
				m.run(load{newRate: 5}, 10*time.Second)
				m.found = x.found
				m.run(l, 10*time.Second)
				return m.run(l, time.Minute)
			}
			waiting, ahead := measure(false), measure(true)
			t.Logf("wire %4.0f, %3.0f MiB/s, %.2f found: paused %4.1f %%, longest %v; always braked: %4.1f %%, %v",
				wire, x.rate, x.found, 100*ahead.paused, ahead.longest.Round(ms), 100*waiting.paused, waiting.longest.Round(ms))
			if isCarried := x.rate == 25 && wire >= 112; ahead.longest > max(maxPause, waiting.longest*11/10) || isCarried && ahead.paused > 0.09 {
				t.Errorf("wire %v, %+v: %+v; without running ahead %+v", wire, x, ahead, waiting)
			}
		}
	}
}

// TestOneLongCheckpointIsNoReasonToBrake: the next pause of an upload would be several times as long.
func TestOneLongCheckpointIsNoReasonToBrake(t *testing.T) {
	c, now := New(defaults), time.Duration(0)
	c.Checkpoint(now, deviceState, 5*ms, 0)
	for i, cost := range []time.Duration{40 * ms, 40 * ms, 40 * ms, 60 * ms, 60 * ms} {
		now += 120*ms + cost
		c.SetDetails(Details{Equal: 3 << 20, Wire: 3 << 20, Fresh: 6 << 20})
		if c.Checkpoint(now, deviceState+6<<20, cost, 0); c.Brakes != (i == 4) {
			t.Errorf("after checkpoint %d: brakes: %t", i, c.Brakes)
		}
	}
}
