package seqadj

import (
	"testing"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// rewritten returns a table with one connection, in which the VM expects the client's byte number
// 1000 next. It also returns a function that lets either side send a segment at a given time.
func rewritten() (tb *Table, say func(now int64, fromVM bool, s frametest.TCP)) {
	tb = New()
	client, vm := frametest.A("192.0.2.1:40000"), frametest.A("192.0.2.2:80")
	say = func(now int64, fromVM bool, s frametest.TCP) {
		var p frame.Parsed
		s.Src, s.Dst = client, vm
		if fromVM {
			s.Src, s.Dst = vm, client
		}
		b := s.Bytes()
		frame.Parse(b, &p)
		if len(tb.flows) == 0 {
			tb.Add(now, compare.Adjusted{Key: p.Key(fromVM), SeqOff: 1_000_000})
		}
		if fromVM {
			tb.Out(now, b, &p, p.Len())
		} else {
			tb.In(now, b, &p)
		}
	}
	say(1, true, frametest.TCP{Seq: 4_000_000, Ack: 1000, Flags: frame.ACK})
	return tb, say
}

// TestResetThatIsNotTaken: a connection that goes on is rewritten, whatever reset was seen in it.
func TestResetThatIsNotTaken(t *testing.T) {
	for name, fromVM := range map[string]bool{"client": false, "guest": true} {
		tb, say := rewritten()
		reset := frametest.TCP{Seq: 0xdeadbeef, Flags: frame.RST}
		if !fromVM {
			reset.Seq = 1001 // in the window, but not the number that the VM expects
		}
		say(2, fromVM, reset)
		say(3, true, frametest.TCP{Seq: 4_000_000, Ack: 1000, Flags: frame.ACK})
		if tb.Expire(4 + linger) {
			t.Errorf("%s: forgotten after a reset that ended nothing", name)
		}
	}
}

// TestResetThatIsTaken: a connection that was reset is forgotten after a while, and not before.
func TestResetThatIsTaken(t *testing.T) {
	for name, fromVM := range map[string]bool{"client": false, "guest": true} {
		tb, say := rewritten()
		reset := frametest.TCP{Seq: 1000, Flags: frame.RST}
		if fromVM {
			reset.Seq = 4_000_000
		}
		say(2, fromVM, reset)
		if tb.Expire(2 + linger) {
			t.Errorf("%s: forgotten while late repetitions may come", name)
		}
		if !tb.Expire(3 + linger) {
			t.Errorf("%s: not forgotten", name)
		}
	}
}

// TestForeignFIN: a FIN that the VM does not accept closes nothing.
func TestForeignFIN(t *testing.T) {
	tb, say := rewritten()
	say(2, false, frametest.TCP{Seq: 0xdeadbeef, Ack: 5_000_000, Flags: frame.FIN | frame.ACK})
	say(3, true, frametest.TCP{Seq: 4_000_000, Ack: 1000, Flags: frame.FIN | frame.ACK})
	say(4, false, frametest.TCP{Seq: 1000, Ack: 5_000_001, Flags: frame.ACK, Payload: []byte("the client goes on")})
	if tb.Expire(5 + linger) {
		t.Error("a half-closed connection is forgotten")
	}
}

// TestForeignSYN: a connection is rewritten until the VM has another connection on its ports,
// whatever SYN comes and although a reset, which the VM did not accept, seemed to have ended it.
func TestForeignSYN(t *testing.T) {
	tb, say := rewritten()
	say(2, false, frametest.TCP{Seq: 1000, Ack: 5_000_000, Flags: frame.ACK, Payload: make([]byte, 100)})
	say(3, false, frametest.TCP{Seq: 1050, Flags: frame.RST})
	say(4, false, frametest.TCP{Seq: 0xdeadbeef, Flags: frame.SYN})
	say(5, true, frametest.TCP{Seq: 4_000_000, Ack: 1100, Flags: frame.ACK})
	if tb.Len() != 1 || tb.Expire(6+linger) {
		t.Fatal("a connection that goes on is not rewritten")
	}
	say(7+linger, true, frametest.TCP{Seq: 4_000_000, Ack: 1100, Flags: frame.RST | frame.ACK})
	say(8+linger, false, frametest.TCP{Seq: 70_000, Flags: frame.SYN})
	if tb.Len() != 1 {
		t.Error("forgotten before the guest has answered")
	}
	if say(9+linger, true, frametest.TCP{Seq: 9_000_000, Ack: 70_001, Flags: frame.SYN | frame.ACK}); tb.Len() != 0 {
		t.Error("a new connection on the ports of one that was closed is rewritten")
	}
}
