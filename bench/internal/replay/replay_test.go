package replay

import (
	"math"
	"runtime"
	"testing"

	"colod/internal/test/must"
)

// TestSlowestPartBoundsThePause: with whole pages all costs are constants, so the clock's result can be
// computed by hand. Stages overlap, and the steps of one goroutine add up.
func TestSlowestPartBoundsThePause(t *testing.T) {
	const size = 12 * mib
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	g := newGuest(load{changed: 1}, size)
	g.change()
	check := func(name string, got, slowest float64) {
		// The first and the last piece pass all parts, and the first MiB is not handed over.
		if least := cost(size, slowest+QEMUFlushes) + Fixed; got < least || got > least+2.5 {
			t.Errorf("%s: %.1f ms, want a little more than %.1f", name, got, least)
		}
	}
	for _, c := range []struct {
		name          string
		serial        bool
		gbit, slowest float64
	}{
		{"the wire", false, 1, WireAtGbit},
		{"one stage", false, 100, tlsReceives},
		{"one goroutine", true, 100, tlsReceives + relayWrites},
	} {
		p, err := newPair(design{whole: true, serial: c.serial}, g)
		must.OK(t, err)
		ms := math.Inf(1)
		for range 3 { // reading the thread's clock takes time too
			took, _, err := p.measurePause(c.gbit)
			must.OK(t, err)
			ms = min(ms, took)
		}
		p.close()
		check(c.name, ms, c.slowest)
	}
	check("QEMU", measureOwnChannel(size, 100, true), QEMUWrites+qemuEncrypts)
}

// TestLoadsAreWhatTheirNamesSay: in both designs all bytes arrive, and the wire carries only what the
// secondary lacks.
func TestLoadsAreWhatTheirNamesSay(t *testing.T) {
	const size = 4 * mib
	runtime.LockOSThread()
	defer runtime.UnlockOSThread()
	for _, l := range []load{hasPages, lacksPages, smallChanges} {
		for _, d := range []design{{}, {serial: true}} {
			g := newGuest(l, size)
			p, err := newPair(d, g)
			must.OK(t, err)
			var sent int
			for range warmUp {
				g.change()
				_, sent, err = p.measurePause(10)
				must.OK(t, err)
			}
			p.close()
			if l == lacksPages && sent < size || l != lacksPages && sent > size/25 {
				t.Errorf("%s, %+v: %d bytes on the wire", l.name, d, sent)
			}
		}
	}
}
