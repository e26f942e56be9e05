package relay

import (
	"math/rand/v2"
	"testing"
	"time"
)

// load is what a VM changes between two checkpoints.
type load struct {
	least, most float64 // MiB of pages
	changed     float64 // part of their bytes
}

// wire is a model of a checkpoint's way: Gbit/s.
type wire float64

// The model's other times, in ms per MiB, are near those of real checkpoints of busy VMs.
const (
	simFixed   = 2.  // ms
	simQEMU    = 1.1 // both QEMUs, and the relays as they move bytes
	simCompare = .25 // encoding and decoding
	simBuffer  = 3.  // MiB that wait in this host for the wire
	simSpread  = .15 // of times
	mib        = 1 << 20
)

func (w wire) each() float64 { return 8.39 / float64(w) }

// take is the time of a transfer, in ms; stale says for how many checkpoints the pages were not
// remembered.
func (w wire) take(c *choice, l load, size float64, stale int) float64 {
	changed := min(1, l.changed*float64(1+stale))
	differences := func(size float64) float64 { return size * max(simQEMU+simCompare, changed*w.each()) }
	if !c.now.whole() {
		return simFixed + differences(size)
	}
	each := max(simQEMU, w.each())
	for at := .25; at < size && c.now == guarded; at += .25 {
		since := at * simQEMU
		if at > simBuffer {
			since = max(since, (at-simBuffer)*w.each())
		}
		if c.hopeless(uint64(min(at, since/w.each())*mib), time.Duration(since*1e6)) {
			return simFixed + max(since+differences(size-at), at*w.each()+(size-at)*changed*w.each())
		}
	}
	return simFixed + size*each
}

// TestChoice follows it through what it decides.
func TestChoice(t *testing.T) {
	const ms = time.Millisecond
	var c choice
	for i, x := range []struct {
		mib  uint64
		took time.Duration
		want manner
	}{
		{90, 400 * ms, coded}, // what has changed in the first copy
		{9, 30 * ms, coded},
		{9, 20 * ms, coded},
		{9, 20 * ms, coded},
		{9, 20 * ms, guarded},
		{9, 12 * ms, whole},
		{9, 10 * ms, whole}, // half as long: it stays
		{9, 10 * ms, whole},
		{9, 90 * ms, whole},      // may be chance
		{9, 90 * ms, refreshing}, // the wire has become slow
		{9, 40 * ms, coded},      // old pages
		{9, 20 * ms, coded},      // shorter
		{9, 20 * ms, coded},
		{0, ms, coded}, // says nothing
	} {
		if got := c.done(x.mib<<20, x.took); got != x.want {
			t.Fatalf("%d: %d behind %v for %d MiB, want %d", i, got, x.took, x.mib, x.want)
		}
	}
}

// TestTrialIsGivenUp: whole pages over a slow wire are tried for a few milliseconds, and not soon
// again.
func TestTrialIsGivenUp(t *testing.T) {
	const ms = time.Millisecond
	var c choice
	for range trying {
		c.done(9<<20, 20*ms)
	}
	if c.now != guarded || c.hopeless(1<<20, 2*ms) || c.hopeless(4<<20, 10*ms) || !c.hopeless(1<<20, 9*ms) || c.now.whole() {
		t.Fatalf("given up at the wrong time: %+v", c)
	}
	for i := range 20 {
		if m := c.done(9<<20, 40*ms-min(1, time.Duration(i))*20*ms); m != coded {
			t.Fatalf("%d checkpoints later: %d", i, m)
		}
	}
}

// TestChoiceFindsTheShorter: over a changing wire and under changing loads, pauses are about as
// long as with the better of the two manners, and most checkpoints use that.
func TestChoiceFindsTheShorter(t *testing.T) {
	hash, sorting, redis := load{36, 38, .13}, load{8, 18, .75}, load{14, 15, .04}
	compress := load{1.5, 20, .45}
	for seed := range uint64(50) {
		rng := rand.New(rand.NewPCG(seed, 1))
		var c choice
		stale := 0
		for i, p := range []struct {
			wire wire
			load load
			want manner
		}{
			{10, hash, whole}, {1, hash, coded}, {10, hash, whole}, {10, sorting, whole}, {1, sorting, coded}, {1, redis, coded},
			{10, compress, whole}, {1, compress, coded}, {25, redis, whole}, {2.5, redis, coded},
		} {
			const settle, all = 120, 600
			var took, best float64
			used := 0
			for n := range all {
				size := p.load.least + (p.load.most-p.load.least)*rng.Float64()*rng.Float64()
				noise := 1 + simSpread*rng.ExpFloat64()
				ms := noise * p.wire.take(&c, p.load, size, stale)
				busy := 0. // the host has something else to do
				if rng.IntN(20) == 0 {
					busy = 30 * rng.Float64()
				}
				ms += busy
				if c.now.whole() {
					stale++
				} else {
					stale = 0
				}
				if n >= settle {
					took += ms
					best += busy + noise*min(p.wire.take(&choice{now: whole}, p.load, size, 0), p.wire.take(&choice{now: coded}, p.load, size, 0))
					if c.now.whole() == p.want.whole() {
						used++
					}
				}
				c.done(uint64(size*mib), time.Duration(ms*1e6))
			}
			if took > 1.1*best || used < (all-settle)/2 {
				t.Errorf("seed %d, part %d, %+v: %.2f times the best, %d of %d checkpoints sent so", seed, i, p, took/best, used, all-settle)
			}
		}
	}
}
