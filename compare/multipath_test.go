package compare

import (
	"bytes"
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// buildMultipath returns a segment of c at the stream offset off. Its option of Multipath TCP has
// 8 bytes of the value fill, or is absent if fill is 0.
func buildMultipath(c *conn, off int, payload string, flags uint8, ack uint32, fill byte) []byte {
	var option []byte
	if fill != 0 {
		option = append([]byte{frame.OptionMPTCP, 12, 0x20, 3}, bytes.Repeat([]byte{fill}, 8)...)
	}
	return frametest.TCP{Src: c.vm, Dst: c.client, Seq: c.iss + 1 + uint32(off), Ack: c.ciss + 1 + ack, Flags: flags | frame.ACK,
		Window: 900, Options: option, Payload: []byte(payload)}.Bytes()
}

func TestNoSYNOffersMultipath(t *testing.T) {
	p, s := twins(false, 1000000, 5000000, 70000, false)
	mine, theirs := buildMultipath(&p, -1, "", frame.SYN, 0, 0xaa), buildMultipath(&s, -1, "", frame.SYN, 0, 0xbb)
	for name, open := range map[string]func(w *world){
		"agreed":      func(w *world) { w.secondary(theirs); w.primary(mine); w.settle() },
		"covered":     func(w *world) { w.primary(mine); w.checkpoint() },
		"repeated":    func(w *world) { w.primary(mine); w.checkpoint(); w.primary(mine) },
		"unprotected": func(w *world) { w.e.Solo(w.now); w.primary(mine); w.primary(mine) },
		"during a checkpoint": func(w *world) {
			w.e.BeginCheckpoint(w.now)
			w.primary(mine)
			w.checkpoint()
		},
		"buffered": func(w *world) {
			w.e.SetBuffer(true)
			w.checkpoint()
			w.primary(mine)
			w.checkpoint()
		},
	} {
		w := protected(t, Config{})
		open(w)
		w.noDivergence()
		if len(w.released) == 0 {
			t.Errorf("%s: nothing is released", name)
		}
		for _, x := range w.released {
			if bytes.Contains(x.buf, []byte{frame.OptionMPTCP, 12}) || bytes.Contains(x.buf, []byte{0xaa, 0xaa}) {
				t.Errorf("%s: the SYN offers Multipath TCP: % x", name, x.buf)
			}
		}
	}
}

// TestMultipathWaitsForCheckpoints has a connection from before the protection. Even equal segments
// wait, and leave as the primary has sent them.
func TestMultipathWaitsForCheckpoints(t *testing.T) {
	w := protected(t, Config{})
	c, _ := twins(false, 1000, 1000, 7, false)
	var p frame.Parsed
	frame.Parse(c.synAck(), &p)
	for i, buf := range [][]byte{
		buildMultipath(&c, 0, "first", 0, 0, 1),
		buildMultipath(&c, 5, "", 0, 10, 2),
		buildMultipath(&c, 5, "within the mapping", 0, 10, 0),
		buildMultipath(&c, 0, "first", 0, 20, 1),
		buildMultipath(&c, 23, "", frame.FIN, 30, 3),
		buildMultipath(&c, 24, "", frame.RST, 30, 4),
	} {
		w.released, w.diverged = nil, nil
		w.logged(p.Key(true), p.Ack, p.Ack+30)
		w.sendFromBoth(buf)
		if len(w.released) != 0 || len(w.diverged) != 1 {
			t.Fatalf("segment %d: %d frames are released, with %d divergences", i, len(w.released), len(w.diverged))
		}
		w.e.BeginCheckpoint(w.now)
		w.e.AbortCheckpoint(w.now)
		if w.tick(time.Second); len(w.released) != 0 || len(w.diverged) != 2 {
			t.Fatalf("segment %d, aborted checkpoint: %d frames are released, with %d divergences", i, len(w.released), len(w.diverged))
		}
		if w.checkpoint(); len(w.released) != 1 || !bytes.Equal(w.released[0].buf, buf) {
			t.Fatalf("segment %d: the checkpoint releases %v", i, w.released)
		}
		w.noLoans()
	}

	// The next connection with these ports is compared again.
	next, twin := twins(false, 900000, 500000, 4000, false)
	w.diverged = nil
	w.oracle.off = true
	w.open(&next, &twin)
	w.secondary(twin.data(0, []byte("plain"), 0, 0, 900))
	w.primary(next.data(0, []byte("plain"), 0, 0, 900))
	w.settle()
	if w.noDivergence(); !w.hasReleased("plain") {
		t.Error("the next connection waits too")
	}
}

// TestMultipathIsKnownFromFirstCopy has a segment without the option after the first checkpoint.
func TestMultipathIsKnownFromFirstCopy(t *testing.T) {
	w := newWorld(t, Config{})
	c, _ := twins(false, 1000, 1000, 7, false)
	w.primary(buildMultipath(&c, 0, "first", 0, 0, 1))
	w.checkpoint()
	w.sendFromBoth(buildMultipath(&c, 5, "second", 0, 0, 0))
	if !w.hasReleased("first") || w.hasReleased("second") {
		t.Fatalf("released %v", w.released)
	}
	w.e.Solo(w.now)
	if w.collect(); !w.hasReleased("second") {
		t.Error("the unprotected VM's segment is not released")
	}
}

func TestNoAckIsMadeForMultipathAtTakeover(t *testing.T) {
	w := protected(t, Config{})
	c, _ := twins(false, 1000, 1000, 7, false)
	buf := buildMultipath(&c, 0, "first", 0, 0, 1)
	w.secondary(buf)
	if frames, _ := w.d.Promote(w.now); len(frames) != 1 || !bytes.Equal(frames[0].Buf, buf) {
		t.Errorf("%d frames, want only the guest's own", len(frames))
	}
}
