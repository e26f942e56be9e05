package compare

import (
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// TestErrorsAboutConnections: copies that refuse a client's segment by ICMP, as a firewall in the
// VM does, agree although each quotes the acknowledgement in its own space.
func TestErrorsAboutConnections(t *testing.T) {
	w := protected(t, Config{Hold: 20 * time.Millisecond})
	p, s := twins(false, 1000000, 5000000, 70000, true)
	w.open(&p, &s)
	w.oracle.off = true // it compares the frames as they are
	refusal := func(c *conn) []byte {
		b := frametest.TCP{Src: c.client, Dst: c.vm, Seq: c.ciss + 1, Ack: c.iss + 1, Flags: frame.ACK, Options: frametest.TS(77, c.ts), Payload: []byte("question")}.Bytes()
		return frametest.ICMP(frametest.Link{}, c.vm.IP, c.client.IP, 3, 13, append(make([]byte, 4), b[frame.VnetLen+14:]...))
	}
	w.secondary(refusal(&s))
	if kept := w.d.kept.tail; string(kept.Buf) != string(refusal(&s)) {
		t.Errorf("the secondary's own frame was changed: % x", kept.Buf)
	}
	w.primary(refusal(&p))
	w.settle()
	w.tick(time.Second)
	w.noDivergence()
}
