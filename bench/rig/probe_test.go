package rig

import (
	"testing"
	"time"
)

// TestWaitAtTakeover: the wait that spans the loss counts, and a later one of the first copy does
// not.
func TestWaitAtTakeover(t *testing.T) {
	at := func(ms int64) time.Time { return time.UnixMilli(ms) }
	all := []Exchange{{at(0), at(1)}, {at(10), at(40)}, {at(50), at(52)}, {at(60), at(900)}}
	if takeover, whole := LongestWait(UntilFirstAfter(all, at(11))), LongestWait(all); takeover != 30 || whole != 840 {
		t.Errorf("%g ms at the takeover, %g in all", takeover, whole)
	}
}
