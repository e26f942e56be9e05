package inputlog

import (
	"fmt"
	"testing"

	"colod/internal/frame"
)

// passing is one flow whose frames are logged, and acknowledged by the secondary and to the client
// a little later.
type passing struct {
	log *Log
	key frame.FlowKey
	p   *frame.Parsed
	buf []byte
	seq uint32
	n   int
}

func newPassing(payload int) *passing {
	x := &passing{log: New(), n: payload}
	x.key, x.p, x.buf = segment(0, payload, 0)
	return x
}

func (x *passing) step() bool {
	x.p.Seq = frame.Num(x.seq)
	ok := x.log.Add(int64(x.seq), x.key, x.p, x.buf)
	x.seq += uint32(x.n)
	if ack := frame.Num(x.seq - min(x.seq, uint32(8*x.n))); x.seq > uint32(8*x.n) {
		acked(x.log, x.key, ack)
		x.log.Released(int64(x.seq), x.key, ack)
	}
	return ok
}

// BenchmarkAdd measures the cost of a client's frame in the log: copying it, and freeing it once
// the secondary and the client are done with it.
func BenchmarkAdd(b *testing.B) {
	for _, n := range []int{64, 1448, 60000} {
		b.Run(fmt.Sprintf("%dB", n), func(b *testing.B) {
			x := newPassing(n)
			b.ReportAllocs()
			b.SetBytes(int64(n))
			for b.Loop() {
				if !x.step() {
					b.Fatal("the log is full")
				}
			}
		})
	}
}

// TestAddAllocatesNothing: once buffers have come back, a frame that is logged leaves no garbage.
func TestAddAllocatesNothing(t *testing.T) {
	for _, n := range []int{1, 64, 1448, 60000} {
		x := newPassing(n)
		for range 5000 {
			x.step()
		}
		if a := testing.AllocsPerRun(5000, func() { x.step() }); a != 0 {
			t.Errorf("%d bytes: %v allocations a frame", n, a)
		}
		acked(x.log, x.key, frame.Num(x.seq))
		x.log.Released(int64(x.seq), x.key, frame.Num(x.seq))
		if x.log.Bytes() != 0 || x.log.spare.bytes > maxSpare {
			t.Errorf("%d bytes in the log, %d spare", x.log.Bytes(), x.log.spare.bytes)
		}
	}
}

// TestSpareKeepsBytes: buffers that are used again hold what they were given last, and no more of
// them are kept than allowed.
func TestSpareKeepsBytes(t *testing.T) {
	var s spare
	a := s.copyFrame([]byte("first of all"))
	s.put(a)
	b := s.copyFrame([]byte("second"))
	if string(b) != "second" || cap(b) != 128 || s.bytes != 0 {
		t.Errorf("%q, capacity %d, %d bytes spare", b, cap(b), s.bytes)
	}
	if long := make([]byte, spareSizes[len(spareSizes)-1]+1); len(s.copyFrame(long)) != len(long) {
		t.Error("a long one is cut")
	}
	s.put(make([]byte, 3, 77)) // not one of ours
	for range 2 * maxSpare / 69632 {
		s.put(make([]byte, 0, 69632))
	}
	if s.bytes > maxSpare || s.bytes < maxSpare-69632 {
		t.Errorf("%d bytes spare", s.bytes)
	}
}

// BenchmarkStrangers is the price of a SYN that nobody answers, each of a new client, up to the
// limit of flows and at ten times as many; and that of a segment of a known connection meanwhile.
func BenchmarkStrangers(b *testing.B) {
	for _, c := range []struct {
		name  string
		there int
	}{{"empty", 0}, {"limit", maxFlows}, {"10xlimit", 10 * maxFlows}} {
		fill := func(l *Log) {
			for i := range c.there {
				k, p, buf := strange(i)
				l.Add(int64(i), k, p, buf)
			}
		}
		b.Run("SYN/"+c.name, func(b *testing.B) {
			l, n := New(), c.there
			fill(l)
			k, p, buf := strange(0)
			b.ReportAllocs()
			for b.Loop() {
				n++
				k.Peer[0], k.Peer[1], k.Peer[2], k.Peer[3] = byte(n), byte(n>>8), byte(n>>16), byte(n>>24)
				l.Add(int64(n), k, p, buf)
			}
		})
		b.Run("known/"+c.name, func(b *testing.B) {
			x := newPassing(1448)
			x.step()
			fill(x.log)
			b.ReportAllocs()
			for b.Loop() {
				if !x.step() {
					b.Fatal("refused")
				}
			}
		})
	}
}

// BenchmarkFull measures the cost of a frame when the log has no bytes left and the secondary
// acknowledges nothing.
func BenchmarkFull(b *testing.B) {
	l := New()
	key, p, buf := segment(0, 1, 0)
	seq := uint32(0)
	for l.Refused() == 0 {
		seq++
		p.Seq = frame.Num(seq)
		l.Add(0, key, p, buf)
	}
	b.ReportAllocs()
	for b.Loop() {
		l.Add(0, key, p, buf)
	}
}
