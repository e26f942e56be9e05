package inputlog

import (
	"testing"

	"colod/internal/frame"
)

// TestAgainRenewsEachBurst: a flow that has used up its burst in one call of Again gets a new one
// in the next, however its frames are interleaved with those of other flows.
func TestAgainRenewsEachBurst(t *testing.T) {
	const rest = 4
	l := New()
	add := func(port uint16, seq uint32) frame.FlowKey {
		key, p, buf := segment(seq, 10, 0)
		key.PeerPort = port
		l.Add(1, key, p, buf)
		return key
	}
	countRepeated := func(now int64) (n int) {
		l.Again(now, func([]byte) { n++ })
		return n
	}

	add(1000, 100) // never acknowledged, so the entries after it stay in the log
	short := add(1001, 100)
	var upload frame.FlowKey
	for i := range uint32(burst + rest) {
		upload = add(1002, 100+10*i)
	}
	add(1001, 110)
	l.Released(1, short, 120)
	l.Released(1, upload, 100+10*(burst+rest))
	acked(l, short, 110) // its first entry precedes the upload, and its first due one follows it

	if n := countRepeated(2 * retry); n != burst+1 {
		t.Fatalf("the first call repeats %d frames, want %d", n, burst+1)
	}
	acked(l, short, 120)
	acked(l, upload, 100+10*burst)
	if n := countRepeated(4 * retry); n != rest {
		t.Errorf("the second call repeats %d frames, want the %d that are owed", n, l.Owed())
	}
}
