package compare

import (
	"bytes"
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// TestSignedSegments: a segment with a signature leaves as the VM has signed it, when both copies
// have sent the same bytes or a checkpoint covers it.
func TestSignedSegments(t *testing.T) {
	for name, option := range map[string][]byte{"MD5": append([]byte{1, 1, 19, 18}, make([]byte, 16)...), "AO": append([]byte{29, 16, 1, 1}, make([]byte, 12)...)} {
		w := protected(t, Config{Hold: 20 * time.Millisecond})
		p, _ := twins(false, 1000000, 1000000, 70000, false)
		segment := func(ack uint32) []byte {
			return frametest.TCP{Src: p.vm, Dst: p.client, Seq: p.iss + 1, Ack: ack, Flags: frame.ACK, Window: 500, Options: option, Payload: []byte("hello")}.Bytes()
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
