package frame_test

import (
	"testing"

	"colod/internal/frame"
)

// TestResets: a client's reset ends a connection only where the VM accepts it.
func TestResets(t *testing.T) {
	next := uint32(0xfffffff0) // the VM expects this number at first; the stream runs through 0
	type step func(*frame.Resets)
	client := func(off int, n int, flags uint8) step {
		return func(r *frame.Resets) {
			r.Client(&frame.Parsed{Kind: frame.KindTCP, Seq: frame.Num(next + uint32(off)), End: n, Flags: flags | frame.ACK})
		}
	}
	acked := func(off int) step { return func(r *frame.Resets) { r.Acked(frame.Num(next + uint32(off))) } }
	for _, c := range []struct {
		name  string
		steps []step
		want  bool
	}{
		{"nothing known of the guest", []step{client(0, 0, frame.RST)}, false},
		{"the number that the guest expects", []step{acked(0), client(0, 0, frame.RST)}, true},
		{"behind data that is not acknowledged yet", []step{acked(0), client(0, 100, 0), client(100, 0, frame.RST), acked(100)}, true},
		{"with the number of the FIN", []step{acked(0), client(0, 0, frame.FIN), acked(1), client(0, 0, frame.RST)}, true},
		{"the same before the FIN is acknowledged", []step{acked(0), client(0, 0, frame.FIN), client(0, 0, frame.RST), acked(1)}, true},
		{"late data of before", []step{acked(0), client(0, 9, 0), client(9, 0, frame.RST), client(0, 9, 0)}, true},
		{"any number", []step{acked(0), client(0x1eadbeef, 0, frame.RST)}, false},
		{"ahead of the client, in the window", []step{acked(0), client(1, 0, frame.RST)}, false},
		{"before what is acknowledged", []step{acked(0), client(-1, 0, frame.RST)}, false},
		{"behind data that the client cannot have sent", []step{acked(0), client(2<<20, 9, 0), client(9+2<<20, 0, frame.RST)}, false},
		{"the client goes on", []step{acked(0), client(0, 0, frame.RST), client(0, 1, 0)}, false},
		{"the guest goes on", []step{acked(0), client(0, 100, 0), client(50, 0, frame.RST), acked(100)}, false},
		{"a new connection", []step{acked(0), client(0, 0, frame.RST), client(777, 0, frame.SYN)}, false},
	} {
		var r frame.Resets
		for _, s := range c.steps {
			s(&r)
		}
		if r.Taken() != c.want {
			t.Errorf("%s: taken %t, want %t", c.name, r.Taken(), c.want)
		}
	}
}
