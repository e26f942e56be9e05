package compare

import (
	"fmt"
	"math/rand/v2"
	"slices"
	"testing"

	"colod/internal/frame"
	"pgregory.net/rapid"
)

// These tests put the VM behind a line that loses, reorders and duplicates packets. The network
// must see an ordinary VM: such a line causes no divergence, and TCP recovers as without colod.

// TestForwardedSegmentsAreReleased: a VM that routes sends a stream's segments in the order in
// which they reach it. Each one that both copies have sent is released, whatever is missing before
// it.
func TestForwardedSegmentsAreReleased(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		const size = 100
		w := protected(rt, Config{})
		iss := rapid.OneOf(rapid.Uint32(), rapid.Just(uint32(0xffffff00))).Draw(rt, "iss")
		c, twin := twins(rapid.Bool().Draw(rt, "v6"), iss, iss, 7, false)
		if rapid.Bool().Draw(rt, "opened in this epoch") {
			w.open(&c, &twin)
		} else { // before its first acknowledgement, the engine cannot limit a header
			w.secondary(c.data(0, nil, 0, 0, 900))
			w.settle()
		}
		count := rapid.IntRange(1, 60).Draw(rt, "segments")
		data := pattern(count * size)
		cl := &client{piss: iss, data: data, got: make([]bool, len(data)+1)}
		w.onOut = func(x *wire) { cl.take(rt, x) }
		forward := func(say func([]byte), i int) {
			if i == count {
				say(c.data(len(data), nil, frame.FIN, 0, 900))
				return
			}
			say(c.data(i*size, data[i*size:][:size], 0, 0, 900))
		}
		arrivals := rapid.SliceOfN(rapid.IntRange(0, count), 1, 80).Draw(rt, "arrivals") // count is the FIN
		for p, s := 0, 0; p < len(arrivals) || s < len(arrivals); {
			switch step := rapid.IntRange(0, 5).Draw(rt, "step"); {
			case step < 2 && p < len(arrivals):
				forward(w.primary, arrivals[p])
				p++
			case step < 4 && s < len(arrivals):
				forward(w.secondary, arrivals[s])
				s++
			case step == 4:
				w.input(c.fromClient(iss, 0, nil, 0, cl.una))
			default:
				w.pumpA(rapid.IntRange(0, 5).Draw(rt, "pump A"))
				w.pumpB(rapid.IntRange(0, 5).Draw(rt, "pump B"))
				if p < len(arrivals) && s == len(arrivals) {
					forward(w.primary, arrivals[p])
					p++
				}
			}
		}
		w.settle()
		w.tick(10 * silenceLeast)
		w.noDivergence()
		for _, i := range arrivals {
			if !cl.got[i*size] {
				rt.Fatalf("segment %d is not released", i)
			}
		}
	})
}

// TestLateSecondaryFillsManyHoles: after a full queue, the sender fills many holes at once, and the
// primary may have forwarded all of them before the secondary begins.
func TestLateSecondaryFillsManyHoles(t *testing.T) {
	const holes = 100
	w := protected(t, Config{})
	c, _ := twins(false, 1000, 1000, 7, false)
	for _, first := range []int{1, 0} {
		for _, say := range []func([]byte){w.primary, w.secondary} {
			for i := range holes {
				say(c.data(2*i+first, []byte{'x'}, 0, 0, 900))
			}
			w.settle()
		}
	}
	w.noDivergence()
	if len(w.released) != 2*holes {
		t.Errorf("%d of %d segments are released", len(w.released), 2*holes)
	}
}

// newWorldWithHoles returns a world in which both copies have sent [0, 4), [8, 12) and [16, 20) of
// text.
func newWorldWithHoles(t *testing.T, text []byte) (*world, conn) {
	w := protected(t, Config{})
	c, _ := twins(false, 1000, 1000, 7, false)
	for _, at := range []int{0, 8, 16} {
		w.primary(c.data(at, text[at:at+4], 0, 0, 900))
		w.secondary(c.data(at, text[at:at+4], 0, 0, 900))
	}
	w.e.Notify(w.now)
	w.collect()
	w.settle()
	if len(w.released) != 3 {
		t.Fatalf("%d of 3 segments are released", len(w.released))
	}
	w.released = nil
	return w, c
}

// TestFilledHoleIsCompared: what comes for a hole that the engine has passed still needs its twin.
// The oracle checks each release.
func TestFilledHoleIsCompared(t *testing.T) {
	const text = "abcdefghijklmnopqrstuvwx"
	for name, k := range map[string]struct {
		primary, secondary string // from offset 4 on
		flags              uint8  // of the primary
		released           string
		differs            bool
	}{
		"equal":                      {primary: "efgh", secondary: "efgh", released: "efgh"},
		"different":                  {primary: "efgh", secondary: "EFGH", differs: true},
		"only the primary's FIN":     {flags: frame.FIN},
		"that FIN after equal bytes": {primary: "ef", secondary: "ef", flags: frame.FIN, released: "ef"},
		"two holes in one segment":   {primary: text[4:16], secondary: text[4:16], released: text[4:16]},
		"holes and new bytes":        {primary: text[4:], secondary: text[4:], released: text[20:]},
	} {
		t.Run(name, func(t *testing.T) {
			w, c := newWorldWithHoles(t, []byte(text))
			w.primary(c.data(4, []byte(k.primary), k.flags, 0, 900))
			w.settle()
			w.secondary(c.data(4, []byte(k.secondary), 0, 0, 900))
			w.settle()
			w.tick(10 * silenceLeast)
			released := ""
			for _, x := range w.released {
				released += string(x.payload())
			}
			if released != k.released || (len(w.diverged) > 0) != k.differs {
				t.Errorf("released %q, divergences %+v", released, w.diverged)
			}
		})
	}
}

// TestTakeoverSendsFilledHole: a watermark passes holes, so it does not show that their bytes were
// released.
func TestTakeoverSendsFilledHole(t *testing.T) {
	w, c := newWorldWithHoles(t, pattern(20))
	w.secondary(c.data(4, []byte("hole"), 0, 0, 900))
	frames, _ := w.d.Promote(w.now)
	if !slices.ContainsFunc(frames, func(f *Frame) bool { return string(f.Buf[f.P.Payload:f.P.End]) == "hole" }) {
		t.Errorf("the hole's segment is not among the %d frames of the takeover", len(frames))
	}
}

// lossyLine is what the clients' network does to packets. The values are probabilities.
type lossyLine struct{ reorder, duplicate float64 }

// enqueue adds v to q, which is sorted by time. The line may delay it by 3 ms more, or repeat it.
func enqueue[T any](l lossyLine, rng *rand.Rand, q *[]timed[T], at int64, v T) {
	if l.reorder > 0 && rng.Float64() < l.reorder {
		at += 3000
	}
	i := len(*q)
	for i > 0 && (*q)[i-1].at > at {
		i--
	}
	*q = slices.Insert(*q, i, timed[T]{at, v})
	if l.duplicate > 0 && rng.Float64() < l.duplicate {
		*q = slices.Insert(*q, i, timed[T]{at, v})
	}
}

var badLines = map[string]simConfig{
	"loss":       {lossToVM: 0.03, lossToClient: 0.01},
	"reordering": {line: lossyLine{reorder: 0.1}},
	"duplicates": {line: lossyLine{duplicate: 0.1}},
	"all three":  {lossToVM: 0.05, lossToClient: 0.02, line: lossyLine{reorder: 0.05, duplicate: 0.05}},
}

// TestInvariant20BadLineCostsNoCheckpoint: an upload into the VM, and a download through it.
func TestInvariant20BadLineCostsNoCheckpoint(t *testing.T) {
	for name, cfg := range badLines {
		for _, routes := range []bool{false, true} {
			t.Run(fmt.Sprintf("%s/routes=%t", name, routes), func(t *testing.T) {
				for seed := range uint64(4) {
					cfg.seed, cfg.v6, cfg.log, cfg.routes = seed+1, seed&1 != 0, true, routes
					cfg.lag, cfg.lagP, cfg.link, cfg.net, cfg.download, cfg.upload = 2000, 500, 100, 5000, 32, 150000
					if routes {
						cfg.download, cfg.upload = 150000, 0
					}
					s := newSim(t, cfg)
					if s.run(); s.checkpoints > 0 {
						t.Errorf("seed %d: %s", cfg.seed, s)
					}
				}
			})
		}
	}
}

// TestTakeoverOnABadLine: the primary dies at any moment of a recovery, and the stream stays whole.
func TestTakeoverOnABadLine(t *testing.T) {
	for seed := range uint64(48) {
		cfg := badLines["all three"]
		cfg.seed, cfg.log, cfg.routes, cfg.killAt = seed+1, seed&2 != 0, seed&1 != 0, 5000+int64(seed)*1500
		cfg.lag, cfg.lagP, cfg.link, cfg.net, cfg.download, cfg.upload = 2000, 500, 100, 5000, 32, 100000
		if cfg.routes {
			cfg.download, cfg.upload = 100000, 0
		}
		t.Run(fmt.Sprint(cfg.seed), func(t *testing.T) { newSim(t, cfg).run() })
	}
}
