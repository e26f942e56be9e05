package relay

import (
	"testing"
	"time"
)

// TestFirstCopyTakesTheFasterWay: nearly all of a large guest goes in the way that is faster on its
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
