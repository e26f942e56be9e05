package inputlog

import (
	"bytes"
	"testing"

	"colod/internal/frame"
)

// segment is what the input log has to know of a client's segment.
func segment(seq uint32, n int, flags uint8) (frame.FlowKey, *frame.Parsed, []byte) {
	key := frame.FlowKey{Proto: frame.ProtoTCP, Kind: frame.KindTCP, GuestPort: 80, PeerPort: 1000}
	p := &frame.Parsed{Kind: frame.KindTCP, Flags: flags | frame.ACK, Seq: frame.Num(seq), Payload: 64, End: 64 + n}
	return key, p, bytes.Repeat([]byte{byte(seq)}, 64+n)
}

// acked lets this copy acknowledge the bytes before ack.
func acked(l *Log, key frame.FlowKey, ack frame.Num) {
	l.ObserveVM(key, &frame.Parsed{Kind: frame.KindTCP, Flags: frame.ACK, Ack: ack})
}

// opens lets this copy answer the SYN that has the number seq.
func opens(l *Log, key frame.FlowKey, seq frame.Num) {
	l.ObserveVM(key, &frame.Parsed{Kind: frame.KindTCP, Flags: frame.SYN | frame.ACK, Seq: 4711, Ack: seq + 1})
}

func replayed(l *Log) (first []byte) {
	l.Replay(1, func(b []byte) { first = append(first, b[0]) })
	return first
}

// TestInvariant3InputLog: data that was acknowledged to the client is kept until this copy has it,
// and is given to this copy again.
func TestInvariant3InputLog(t *testing.T) {
	l := New()
	var key frame.FlowKey
	for i := range 5 {
		k, p, b := segment(uint32(100+i*10), 10, 0)
		key = k
		l.Add(1, k, p, b)
	}
	want := func(what string, want ...byte) {
		t.Helper()
		if got := replayed(l); !bytes.Equal(got, want) {
			t.Fatalf("%s: replay %v, want %v", what, got, want)
		}
	}
	want("at first", 100, 110, 120, 130, 140)
	acked(l, key, 120) // this copy has two frames; the client has no acknowledgement
	want("after the guest's acknowledgement", 120, 130, 140)
	l.Released(2, key, 140) // acknowledged to the client before this copy has it
	want("after the client was told", 120, 130, 140)
	acked(l, key, 130)
	want("after progress of the guest", 130, 140)
	l.Checkpoint(2) // the secondary is a copy of the primary, which had acknowledged what the client was told
	want("after a checkpoint", 140)
	l.Released(3, key, 150)
	want("told of the rest", 140)
	acked(l, key, 150)
	want("all is there")
	if l.Bytes() != 0 || l.Owed() != 0 {
		t.Fatalf("%d bytes and %d frames owed after all was acknowledged", l.Bytes(), l.Owed())
	}
}

// TestVMSetBack: data that was not acknowledged to the client before a checkpoint is given again
// after it, although this copy had acknowledged the data before.
func TestVMSetBack(t *testing.T) {
	l := New()
	key, p, b := segment(100, 10, 0)
	l.Add(1, key, p, b)
	acked(l, key, 110)
	l.Checkpoint(2)
	if got := replayed(l); len(got) != 1 {
		t.Fatalf("replay %v after the guest was set back, want the frame", got)
	}
}

// TestAgain: data that only the log has is repeated at growing intervals, until this copy has it.
func TestAgain(t *testing.T) {
	l := New()
	var key frame.FlowKey
	for i := range 40 {
		k, p, b := segment(uint32(i*10), 10, 0)
		key = k
		l.Add(0, k, p, b)
	}
	again := func(now int64) (got []byte) {
		l.Again(now, func(b []byte) { got = append(got, b[0]) })
		return got
	}
	if got := again(retry); len(got) != 0 {
		t.Fatalf("gave %v again, which the client will send itself", got)
	}
	l.Released(1, key, 300)
	if got := again(retry - 1); len(got) != 0 {
		t.Fatalf("gave %v again too early", got)
	}
	if got := again(retry); len(got) != burst || got[0] != 0 {
		t.Fatalf("gave %d frames from %v on, want %d from the first on", len(got), got[:1], burst)
	}
	if got := again(2 * retry); len(got) != 30-burst {
		t.Fatalf("gave %d frames, want the %d others that the client was told of", len(got), 30-burst)
	}
	if got := again(3 * retry); len(got) != 0 {
		t.Fatalf("gave %d frames again without waiting longer", len(got))
	}
	if n := l.Owed(); n != 30 {
		t.Fatalf("%d frames owed, want 30", n)
	}
	acked(l, key, 300)
	if got := again(100 * retry); len(got) != 0 || l.Owed() != 0 {
		t.Fatalf("gave %v again after the guest has it; %d owed", got, l.Owed())
	}
}

// TestReset: nobody needs the bytes of a connection that was reset, by either end or by a new one
// on the same ports.
func TestReset(t *testing.T) {
	for name, reset := range map[string]func(*Log, frame.FlowKey){
		"client": func(l *Log, key frame.FlowKey) {
			_, p, b := segment(110, 0, frame.RST)
			l.Add(2, key, p, b)
		},
		"guest": func(l *Log, key frame.FlowKey) {
			l.ObserveVM(key, &frame.Parsed{Kind: frame.KindTCP, Flags: frame.RST})
		},
		"new connection": func(l *Log, key frame.FlowKey) {
			_, p, b := segment(77777, 0, frame.SYN)
			l.Add(2, key, p, b)
			opens(l, key, 77777)
		},
	} {
		l := New()
		key, p, b := segment(100, 10, 0)
		l.Add(1, key, p, b)
		l.Released(1, key, 110)
		reset(l, key)
		if l.Owed() != 0 || l.Bytes() != 0 {
			t.Errorf("%s: %d owed, %d bytes kept", name, l.Owed(), l.Bytes())
		}
	}
}

// TestPortsAfterReset: a connection on the ports of one that was just reset is not taken for that
// one, also when another flow comes between.
func TestPortsAfterReset(t *testing.T) {
	l := New()
	key, p, b := segment(100, 10, 0)
	l.Add(1, key, p, b)
	l.ObserveVM(key, &frame.Parsed{Kind: frame.KindTCP, Flags: frame.RST})
	_, p, b = segment(200, 10, 0)
	l.Add(2, key, p, b)
	other := key
	other.PeerPort++
	acked(l, other, 210)
	l.Released(2, key, 210)
	if l.Owed() != 1 {
		t.Errorf("%d frames owed to the guest, want 1", l.Owed())
	}
}

// TestForeign: a segment that the VM does not accept ends no connection. The bytes that were
// acknowledged to clients stay in the log until this copy has them, even while more of the client's
// data is in flight, and across a checkpoint and a takeover.
func TestForeign(t *testing.T) {
	for name, seqs := range map[uint8][]uint32{
		frame.SYN:             {0xdeadbeef, 99, 100, 109, 110, 119, 120, 1 << 31},
		frame.SYN | frame.ACK: {0xdeadbeef, 110},
		frame.RST:             {0xdeadbeef, 109, 111, 115, 119, 121},
		frame.FIN:             {0xdeadbeef, 1 << 31},
	} {
		for _, seq := range seqs {
			l := New()
			key, syn, sb := segment(99, 0, frame.SYN)
			l.Add(1, key, syn, sb)
			opens(l, key, 99)
			for _, at := range []uint32{100, 110} {
				_, p, b := segment(at, 10, 0)
				l.Add(1, key, p, b)
			}
			l.Released(1, key, 110)
			_, p, b := segment(seq, 0, name)
			l.Add(2, key, p, b)
			acked(l, key, 100) // an answer to it that changes nothing
			if n := l.Owed(); n != 1 {
				t.Errorf("flags %#x, number %d: %d frames owed, want 1", name, seq, n)
			}
			l.Released(2, key, 120)
			if n := l.Owed(); n != 2 {
				t.Errorf("flags %#x, number %d: %d frames owed later, want 2", name, seq, n)
			}
			var got []byte
			l.Again(2*retry, func(b []byte) { got = append(got, b[0]) })
			if !bytes.Equal(got, []byte{100, 110}) {
				t.Errorf("flags %#x, number %d: gives %v", name, seq, got)
			}
			if acked(l, key, 120); l.Owed() != 0 {
				t.Errorf("flags %#x, number %d: owes what the guest has", name, seq)
			}
		}
	}
}

// TestPortsAgain: a client may use its ports for another connection at once, and the VM decides
// whether it does. Both connections have their own sequence numbers.
func TestPortsAgain(t *testing.T) {
	for _, next := range []uint32{5000, 1 << 31, 0xfffffff0, 90} {
		l := New()
		key, p, b := segment(100, 10, frame.FIN)
		p.End = p.Payload + 10
		l.Add(1, key, p, b)
		l.Released(1, key, 111)
		_, p, b = segment(next, 0, frame.SYN)
		l.Add(2, key, p, b)
		if n := l.Owed(); n != 1 {
			t.Fatalf("SYN %d: %d frames owed before the guest has answered", next, n)
		}
		opens(l, key, frame.Num(next))
		if l.Owed() != 0 || l.Bytes() != 0 {
			t.Fatalf("SYN %d: %d frames owed of the connection before", next, l.Owed())
		}
		_, p, b = segment(next+1, 10, 0)
		l.Add(3, key, p, b)
		l.Released(3, key, frame.Num(next+11))
		opens(l, key, frame.Num(next)) // sent again
		if n := l.Owed(); n != 1 {
			t.Fatalf("SYN %d: %d frames owed of the new connection, want 1", next, n)
		}
		l.Checkpoint(4)
		_, p, b = segment(next+11, 10, 0)
		l.Add(4, key, p, b)
		if l.Released(5, key, frame.Num(next+21)); l.Owed() != 1 {
			t.Fatalf("SYN %d: %d frames owed after a checkpoint, want 1", next, l.Owed())
		}
	}
}

// TestCoveredAnswer: a checkpoint may bring a connection on known ports for which this copy has
// sent nothing.
func TestCoveredAnswer(t *testing.T) {
	for _, next := range []uint32{5000, 1 << 31, 0xfffffff0, 50} {
		l := New()
		key, p, b := segment(100, 10, 0)
		l.Add(1, key, p, b)
		l.Released(1, key, 110)
		acked(l, key, 110)
		_, p, b = segment(next, 0, frame.SYN)
		l.Add(2, key, p, b)
		l.Checkpoint(3)
		if got := replayed(l); !bytes.Equal(got, []byte{byte(next)}) {
			t.Fatalf("SYN %d: replay %v, want it", next, got)
		}
		_, p, b = segment(next+1, 10, 0)
		l.Add(4, key, p, b)
		l.Checkpoint(5)
		if got := replayed(l); !bytes.Equal(got, []byte{byte(next + 1)}) {
			t.Fatalf("SYN %d: replay %v, want what the client was not told of", next, got)
		}
	}
}

// TestBytesBeforeAnswer: a checkpoint can bring a connection whose response this copy never sent.
// If this copy sends that response only after the loss of the primary, the client's first bytes are
// still owed to it.
func TestBytesBeforeAnswer(t *testing.T) {
	l := New()
	key, p, b := segment(500, 0, frame.SYN)
	p.Flags = frame.SYN
	l.Add(1, key, p, b)
	l.Checkpoint(2)
	_, p, b = segment(501, 10, 0)
	l.Add(3, key, p, b)
	l.Released(3, key, 511)
	l.Promoted()
	opens(l, key, 500)
	if n := l.Owed(); n != 1 {
		t.Fatalf("%d frames owed, want 1", n)
	}
	if acked(l, key, 511); l.Owed() != 0 || l.Bytes() != 0 {
		t.Fatalf("%d frames owed that the guest has", l.Owed())
	}
}

func TestForgetsOldEpochs(t *testing.T) {
	l := New()
	key, p, b := segment(1, 10, 0)
	l.Add(1, key, p, b)
	l.Checkpoint(2)
	if len(replayed(l)) != 1 {
		t.Fatal("input of just before a checkpoint is not given again")
	}
	l.Checkpoint(3)
	if len(replayed(l)) != 0 || l.bytes != 0 {
		t.Fatal("input of two checkpoints ago is still given again")
	}
}

func TestSYN(t *testing.T) {
	l := New()
	key, p, b := segment(500, 0, frame.SYN)
	p.Flags = frame.SYN
	l.Add(1, key, p, b)
	if len(replayed(l)) != 1 {
		t.Fatal("a SYN is not kept")
	}
	l.Released(1, key, 501)
	acked(l, key, 501)
	if len(replayed(l)) != 0 {
		t.Fatal("an answered SYN is kept")
	}
}

// TestOldSYN: a SYN that a checkpoint has long covered opens no second connection, whose answer a
// client would not understand.
func TestOldSYN(t *testing.T) {
	l := New()
	key, p, b := segment(500, 0, frame.SYN)
	l.Add(0, key, p, b)
	l.Checkpoint(1)
	l.Checkpoint(2) // this copy's frames were not given to the log meanwhile, because nothing was compared
	if got := replayed(l); len(got) > 0 {
		t.Errorf("replay %v, want nothing", got)
	}
}

func TestNewestAck(t *testing.T) {
	l := New()
	for _, seq := range []uint32{7, 9} {
		key, p, b := segment(seq, 0, 0)
		l.Add(1, key, p, b)
	}
	if got := replayed(l); !bytes.Equal(got, []byte{9}) {
		t.Fatalf("replay %v, want the newest frame without payload only", got)
	}
}

// TestFull: a full log says so, and keeps what it has.
func TestFull(t *testing.T) {
	l := New()
	refused := 0
	for i := range 3000 {
		key, p, b := segment(uint32(i*60000), 60000, 0)
		key.PeerPort = uint16(i)
		if !l.Add(1, key, p, b) {
			refused++
		}
	}
	if l.Bytes() > maxBytes || refused == 0 || uint64(refused) != l.Refused() {
		t.Fatalf("%d bytes kept, %d refused, %d counted", l.Bytes(), refused, l.Refused())
	}
	if got := len(replayed(l)); got != 3000-refused {
		t.Fatalf("%d frames kept, want %d", got, 3000-refused)
	}
}

// TestPromoted: after the loss of the primary all counts as told, since the last word on it may not
// have come.
func TestPromoted(t *testing.T) {
	l := New()
	var key frame.FlowKey
	for i := range 3 {
		k, p, b := segment(uint32(100+i*10), 10, 0)
		key = k
		l.Add(1, k, p, b)
	}
	l.Released(1, key, 110)
	acked(l, key, 110)
	if n := l.Owed(); n != 0 {
		t.Fatalf("%d frames owed before the loss", n)
	}
	l.Promoted()
	if n := l.Owed(); n != 2 {
		t.Fatalf("%d frames owed after the loss, want 2", n)
	}
	acked(l, key, 130)
	if n := l.Owed(); n != 0 {
		t.Fatalf("%d frames owed after the guest has all", n)
	}
}

// strange is the SYN of a client that nobody has seen before.
func strange(i int) (frame.FlowKey, *frame.Parsed, []byte) {
	key, p, b := segment(uint32(i), 0, frame.SYN)
	key.PeerPort++
	key.Peer[0], key.Peer[1], key.Peer[2], key.Peer[3] = byte(i), byte(i>>8), byte(i>>16), byte(i>>24)
	return key, p, b
}

// TestManyFlows: SYNs that the VM does not answer fill the table and no more. They take no room
// from other flows, and the connections that were there keep their bytes.
func TestManyFlows(t *testing.T) {
	l := New()
	key, p, b := segment(100, 10, 0)
	l.Add(0, key, p, b)
	for i := range 3 * maxFlows {
		k, p, b := strange(i)
		if !l.Add(int64(i), k, p, b) {
			t.Fatalf("SYN %d is refused", i)
		}
	}
	if len(l.flows) != maxFlows || len(l.all) != maxFlows || l.Bytes() != len(b) {
		t.Fatalf("%d flows at %d places, %d bytes", len(l.flows), len(l.all), l.Bytes())
	}
	_, p, b = segment(110, 10, 0)
	if !l.Add(1, key, p, b) {
		t.Error("a connection of before is refused")
	}
	l.Released(2, key, 120)
	if n := l.Owed(); n != 2 {
		t.Errorf("%d frames owed, want 2", n)
	}
}

// TestFullTable: what finds no place among connections whose bytes are needed is refused, so that
// no client is told that it arrived.
func TestFullTable(t *testing.T) {
	l := New()
	for i := range maxFlows + 1 {
		k, p, b := strange(i)
		p.Flags, p.End = frame.ACK, p.Payload+1
		if got := l.Add(int64(i), k, p, b); got != (i < maxFlows) {
			t.Fatalf("flow %d: logged %t", i, got)
		}
	}
	if l.Refused() != 1 {
		t.Errorf("%d refused", l.Refused())
	}
	// The second checkpoint takes what was not answered, and with it the reason to refuse.
	l.Checkpoint(3)
	l.Checkpoint(4)
	if k, p, b := strange(1 << 30); !l.Add(5, k, p, b) || len(l.flows) != maxFlows {
		t.Errorf("still refused after two checkpoints; %d flows", len(l.flows))
	}
}

// TestManySilentFlows: frames without payload of ever new flows keep no more memory than the table
// has places.
func TestManySilentFlows(t *testing.T) {
	l := New()
	for i := range 4 * maxFlows {
		k, p, b := strange(i)
		p.Flags = frame.ACK
		if !l.Add(int64(i), k, p, b) {
			t.Fatal("a frame without bytes is refused")
		}
	}
	if len(l.flows) != maxFlows || len(l.lasts) > 2*maxFlows {
		t.Errorf("%d flows, %d last frames", len(l.flows), len(l.lasts))
	}
	if n := len(replayed(l)); n != maxFlows {
		t.Errorf("%d frames given, want one for each flow", n)
	}
	if n := len(replayed(l)); n != 0 {
		t.Errorf("%d given twice", n)
	}
}
