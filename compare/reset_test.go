package compare

import (
	"testing"
	"time"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// TestResetAtTakeover: a connection counts as closed at a takeover when the VM has taken the
// client's reset, and otherwise not.
func TestResetAtTakeover(t *testing.T) {
	const next = 70001 // the sequence number that the copies expect next from the client
	for _, c := range []struct {
		name    string
		refused bool // the VM has asked for the connection
		seq     uint32
		closed  bool
	}{
		{"any number", false, 0xdeadbeef, false},
		{"in the window", false, next + 1, false},
		{"the expected number", false, next, true},
		{"refused", true, 0, true},
	} {
		w := protected(t, Config{})
		w.oracle.off = true
		p, s := twins(false, 1000000, 5000000, next-1, false)
		if c.refused {
			syn := func(c *conn) []byte {
				return frametest.TCP{Src: c.vm, Dst: c.client, Seq: c.iss, Flags: frame.SYN, Window: 65000}.Bytes()
			}
			w.secondary(syn(&s))
			w.primary(syn(&p))
			w.settle()
		} else {
			w.open(&p, &s)
		}
		w.input(frametest.TCP{Src: p.client, Dst: p.vm, Seq: c.seq, Ack: p.iss + 1, Flags: frame.RST | frame.ACK}.Bytes())
		if _, adjusted := w.d.Promote(w.now); len(adjusted) != 1 || adjusted[0].Closed != c.closed {
			t.Errorf("%s: %+v, want one connection that is closed: %t", c.name, adjusted, c.closed)
		}
	}
}

// TestForeignReset: a reset that the copies do not accept hides no difference between them.
func TestForeignReset(t *testing.T) {
	w := protected(t, Config{Hold: 20 * time.Millisecond})
	p, s := twins(false, 1000000, 5000000, 70000, false)
	w.open(&p, &s)
	w.input(frametest.TCP{Src: p.client, Dst: p.vm, Seq: p.ciss + 5000, Flags: frame.RST}.Bytes())
	w.primary(p.data(0, []byte("only the primary says this"), 0, 0, 500))
	w.settle()
	w.tick(time.Second)
	if len(w.diverged) == 0 {
		t.Error("what only the primary said was dropped without a word")
	}
}
