package compare

import (
	"bytes"
	"fmt"
	"testing"

	"colod/internal/frame"
)

// stride is the distance between the segments of a test that crosses gigabytes. The engine passes
// the holes between them.
const stride = 1 << 28

// forEachWrap runs test for streams that begin at several numbers, and for each distance up to two
// wraps. The connection is older than the last checkpoint.
func forEachWrap(t *testing.T, test func(t *testing.T, w *world, c *conn, strides int)) {
	for _, first := range []uint32{1000, 1<<31 - 3, 1<<32 - 3} {
		for strides := 1; strides <= 33; strides += 2 {
			t.Run(fmt.Sprint(first, "+", strides), func(t *testing.T) {
				w := protected(t, Config{})
				w.oracle.off = true
				c, _ := twins(false, first, first, ^first, false)
				w.open(&c, &c)
				w.sendFromBoth(c.data(0, []byte("first"), 0, 0, 900))
				w.checkpoint()
				test(t, w, &c, strides)
			})
		}
	}
}

// sendFromBoth lets both copies send buf.
func (w *world) sendFromBoth(buf []byte) {
	w.secondary(buf)
	w.settle()
	w.primary(buf)
	w.settle()
}

// hasReleased reports whether a released frame has this payload.
func (w *world) hasReleased(payload string) bool {
	for _, x := range w.released {
		if bytes.Equal(x.payload(), []byte(payload)) {
			return true
		}
	}
	return false
}

func TestHoleIsComparedAfterWrap(t *testing.T) {
	forEachWrap(t, func(t *testing.T, w *world, c *conn, strides int) {
		for i := 1; i <= strides; i++ {
			w.sendFromBoth(c.data(i*stride, []byte("equal"), 0, 0, 900))
			w.input(c.fromClient(c.iss, 0, nil, 0, i*stride+5))
		}
		hole := strides*stride + 5
		w.sendFromBoth(c.data(hole+7, []byte("behind"), 0, 0, 900))
		w.noDivergence()
		w.secondary(c.data(hole, []byte("another"), 0, 0, 900))
		w.primary(c.data(hole, []byte("primary"), 0, 0, 900))
		w.settle()
		if w.hasReleased("primary") || len(w.diverged) == 0 {
			t.Fatalf("released: %t, with %d divergences", w.hasReleased("primary"), len(w.diverged))
		}
		if d := w.diverged[len(w.diverged)-1]; d.Position != uint64(hole) {
			t.Errorf("the difference is reported at %d, and lies at %d", d.Position, hole)
		}
	})
}

// TestHoleIsFilledAfterWrap has a client whose acknowledgements stop passing through the VM.
func TestHoleIsFilledAfterWrap(t *testing.T) {
	forEachWrap(t, func(t *testing.T, w *world, c *conn, strides int) {
		w.input(c.fromClient(c.iss, 0, nil, 0, 5))
		for i := 1; i <= strides; i++ {
			w.sendFromBoth(c.data(i*stride, []byte("equal"), 0, 0, 900))
			w.checkpoint()
		}
		hole := strides*stride + 5
		w.sendFromBoth(c.data(hole+7, []byte("behind"), 0, 0, 900))
		w.sendFromBoth(c.data(hole, []byte("filling"), 0, 0, 900))
		w.noDivergence()
		if !w.hasReleased("filling") {
			t.Error("the hole's bytes are withheld")
		}
	})
}

func TestInputCommitAfterWrap(t *testing.T) {
	forEachWrap(t, func(t *testing.T, w *world, c *conn, strides int) {
		var p frame.Parsed
		frame.Parse(c.synAck(), &p)
		w.logged(p.Key(true), p.Ack, p.Ack+10)
		w.settle()
		var acked uint32
		for range strides {
			acked += stride
			w.sendFromBoth(c.data(5, nil, 0, acked, 900))
		}
		w.primary(c.data(5, nil, 0, acked+100, 900))
		w.settle()
		if got, want := w.released[len(w.released)-1].p.Ack, p.Ack.Add(acked); got != want {
			t.Errorf("%d is acknowledged to the client, and the secondary's host has %d", got, want)
		}
	})
}

func TestPromotedAckAtNumberZero(t *testing.T) {
	w := protected(t, Config{})
	c, _ := twins(false, 1<<32-11, 1<<32-11, 7, false)
	w.secondary(c.data(5, []byte("fghij"), 0, 0, 900)) // ends at 0
	w.secondary(c.data(0, []byte("abcde"), 0, 0, 900))
	frames, _ := w.d.Promote(w.now)
	if ack := frames[len(frames)-1]; ack.Index != -1 || ack.P.Seq != 0 {
		t.Errorf("the acknowledgement has the sequence number %d, want 0", ack.P.Seq)
	}
}
