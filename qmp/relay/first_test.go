package relay

import (
	"testing"
	"time"
)

// TestFirstCopyTakesTheFasterWay: nearly all of a large VM goes in the way that is faster on its
// wire, also when that changes.
func TestFirstCopyTakesTheFasterWay(t *testing.T) {
	const all = 40 << 10 // pieces of 1 MiB
	var f firstCopy
	var at uint64
	var now time.Duration
	for _, wire := range []struct {
		name         string
		coded, whole time.Duration // that a piece takes
	}{
		{"slow wire", 5 * time.Millisecond, 9 * time.Millisecond},
		{"fast wire", 1200 * time.Microsecond, 600 * time.Microsecond},
		{"slow wire again", 5 * time.Millisecond, 9 * time.Millisecond},
	} {
		began := now
		for range all {
			if f.next(at, now) {
				now += wire.whole
			} else {
				now += wire.coded
			}
			at += 1 << 20
		}
		if took, best := now-began, all*min(wire.coded, wire.whole); took > best*23/20 {
			t.Errorf("%s: it took %v, and %v would do", wire.name, took, best)
		}
	}
}

// TestFirstCopyEndsASlowTrial: little of a small VM crosses a slow wire uncompressed. A short stall
// on a fast wire does not end the trial.
func TestFirstCopyEndsASlowTrial(t *testing.T) {
	const ms = time.Millisecond
	for _, wire := range []struct {
		name                string
		coded, whole, stall time.Duration // that a piece of 1 MiB takes, and the first whole one besides
		want                int           // whole pieces of 256
	}{
		{"250 Mbit/s", 12 * ms, 36 * ms, 0, 5},
		{"1 Gbit/s", 5 * ms, 9 * ms, 0, 11},
		{"compression gains little", 9 * ms, 9*ms + ms/10, 0, 64},
		{"a fast wire", 2 * ms, ms / 2, 0, 192},
		{"a fast wire that stalls", 2 * ms, ms / 2, 15 * ms, 192},
	} {
		var f firstCopy
		var now time.Duration
		whole := 0
		for piece := range uint64(256) {
			if !f.next(piece<<20, now) {
				now += wire.coded
				continue
			}
			if whole++; whole == 1 {
				now += wire.stall
			}
			now += wire.whole
		}
		if whole != wire.want {
			t.Errorf("%s: %d MiB are sent as they are, want %d", wire.name, whole, wire.want)
		}
	}
}
