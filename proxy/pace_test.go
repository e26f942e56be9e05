package proxy

import (
	"net"
	"slices"
	"sync/atomic"
	"testing"
	"time"

	"colod/compare"
	"colod/internal/test/must"
)

// TestSilenceWhileWaitingForDisk: the secondary has answered, and the primary has not. That is a
// divergence only when the primary waits for no disk.
func TestSilenceWhileWaitingForDisk(t *testing.T) {
	p := newPair(t)
	p.serve(80, func(side int, c net.Conn) {
		for err := error(nil); side == 1 && err == nil && t.Context().Err() == nil; time.Sleep(100 * time.Millisecond) {
			_, err = c.Write([]byte("saved"))
		}
		<-t.Context().Done()
	})
	var asked atomic.Int32
	hasDiverged := func() bool {
		return slices.ContainsFunc(p.events[0].list(), func(e Event) bool {
			d, ok := e.(Diverged)
			return ok && d.Reason == compare.ReasonSilencePrimary
		})
	}
	p.proxy[0].ExcuseSilence(func() bool {
		if hasDiverged() && asked.Load() <= 2 {
			t.Error("a checkpoint is ordered while the primary waits for its disk")
		}
		return asked.Add(1) <= 2
	})
	p.proxy[0].opt.HoldMin, p.proxy[0].opt.HoldMax = 100*time.Millisecond, 100*time.Millisecond // a silence then counts after a second
	p.protect(0, 1)
	p.dial(vmIP, 80)
	seen := 0
	must.Come(t, "the divergence", func() bool {
		// The stand-ins' kernels differ in their neighbour discovery, and that would pause all
		// timers.
		if fresh := p.events[0].list()[seen:]; slices.ContainsFunc(fresh, func(e Event) bool { _, ok := e.(Diverged); return ok }) {
			seen += len(fresh)
			p.checkpoint(0, 1)
		}
		return hasDiverged()
	})
	if asked.Load() < 3 {
		t.Errorf("the silence has counted at question %d", asked.Load())
	}
}

func TestMeasurePace(t *testing.T) {
	const ms = int64(time.Millisecond)
	type agreed struct{ at, held int64 } // ms
	for name, c := range map[string]struct {
		frames []agreed
		late   int64 // ms
		first  uint64
	}{
		"a distant host":            {frames: []agreed{{1100, 45}, {1200, 45}}},
		"one that is a little late": {frames: []agreed{{1100, 60}}, late: 20},
		"a faster one":              {frames: []agreed{{1100, 0}, {1200, 0}}, first: 2},
		"one that lags, but works":  {frames: []agreed{{1020, 10}, {1040, 30}, {1060, 50}}},
		"one that has stood still":  {frames: []agreed{{1500, 400}, {1501, 300}}, late: 400},
		"a checkpoint":              {frames: []agreed{{1020, 900}}},
	} {
		p, r := &Proxy{}, &primary{resumed: 1000 * ms}
		for _, f := range c.frames {
			p.nowMono = f.at * ms
			r.measurePace(p, f.held*ms)
		}
		if s := p.stats; int64(s.SecondaryLate) != c.late*ms || s.SecondaryFirst != c.first {
			t.Errorf("%s: late by %v, and %d times first", name, s.SecondaryLate, s.SecondaryFirst)
		}
	}
}
