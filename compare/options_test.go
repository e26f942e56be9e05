package compare

import (
	"bytes"
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// TestMultipathIsNotAgreedOn: each guest draws a key of its own for the further paths of a
// connection (RFC 8684 section 3.1). Only a checkpoint gives them the same, so what is released by
// agreement offers one path.
func TestMultipathIsNotAgreedOn(t *testing.T) {
	for _, covered := range []bool{false, true} {
		w := protected(t, Config{Hold: 20 * time.Millisecond})
		p, s := twins(false, 1000000, 5000000, 70000, false)
		synAck := func(c *conn, key byte) []byte {
			o := append([]byte{2, 4, 5, 0xb4, 1, 3, 3, 7, 30, 12, 1, 1}, bytes.Repeat([]byte{key}, 8)...)
			return frametest.TCP{Src: c.guest, Dst: c.client, Seq: c.iss, Ack: c.ciss + 1, Flags: frame.SYN | frame.ACK, Window: 65000, Options: o}.Bytes()
		}
		w.input(p.clientSYN())
		if !covered {
			w.secondary(synAck(&s, 0xbb))
		}
		w.primary(synAck(&p, 0xaa))
		if covered {
			w.checkpoint()
		} else {
			w.settle()
		}
		w.noDivergence()
		if len(w.released) != 1 {
			t.Fatalf("covered %t: %d frames released", covered, len(w.released))
		}
		r := w.released[0]
		if has := bytes.Contains(r.buf, []byte{30, 12}) || bytes.Contains(r.buf, []byte{0xaa, 0xaa}); has != covered || r.p.MSS != 1460 || r.p.WScale != 7 {
			t.Errorf("released since %v: offers further paths: %t; % x", r.why, has, r.buf)
		}
	}
}

// TestSignedSegments: a segment with a signature leaves as the guest has signed it, when both have
// said it word for word or a checkpoint covers it.
func TestSignedSegments(t *testing.T) {
	for name, option := range map[string][]byte{"MD5": append([]byte{1, 1, 19, 18}, make([]byte, 16)...), "AO": append([]byte{29, 16, 1, 1}, make([]byte, 12)...)} {
		w := protected(t, Config{Hold: 20 * time.Millisecond})
		p, _ := twins(false, 1000000, 1000000, 70000, false)
		segment := func(ack uint32) []byte {
			return frametest.TCP{Src: p.guest, Dst: p.client, Seq: p.iss + 1, Ack: ack, Flags: frame.ACK, Window: 500, Options: option, Payload: []byte("hello")}.Bytes()
		}
		w.secondary(segment(70001))
		w.primary(segment(70001))
		w.settle()
		w.secondary(segment(70001)) // has not got the client's newest bytes yet
		w.primary(segment(70101))
		w.settle()
		if len(w.released) != 1 || !bytes.Equal(w.released[0].buf, segment(70001)) {
			t.Fatalf("%s: released %d: % x", name, len(w.released), w.released[0].buf)
		}
		w.tick(time.Second)
		if len(w.diverged) == 0 {
			t.Fatalf("%s: no checkpoint is asked for", name)
		}
		w.checkpoint()
		if len(w.released) != 2 || !bytes.Equal(w.released[1].buf, segment(70101)) {
			t.Errorf("%s: released %d by the checkpoint: % x", name, len(w.released), w.released[len(w.released)-1].buf)
		}
	}
}
