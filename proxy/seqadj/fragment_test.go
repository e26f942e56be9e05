package seqadj

import (
	"encoding/binary"
	"testing"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// TestFragmentsAreRewritten: a router may cut a client's segment into fragments. Put together, they
// are the segment that the VM would have got whole.
func TestFragmentsAreRewritten(t *testing.T) {
	payload := make([]byte, 1200)
	for i := range payload {
		payload[i] = byte(i * 7)
	}
	for _, c := range []struct{ name, client, vm string }{
		{"IPv4", "192.0.2.1:40000", "192.0.2.2:80"},
		{"IPv6", "[2001:db8::1]:40000", "[2001:db8::2]:80"},
	} {
		whole := frametest.TCP{Src: frametest.A(c.client), Dst: frametest.A(c.vm), Seq: 70, Ack: 5_000_000, Flags: frame.ACK,
			Options: frametest.TS(7, 1000), Payload: payload}.Bytes()
		var p frame.Parsed
		frame.Parse(whole, &p)
		tb := New()
		tb.Add(1, compare.Adjusted{Key: p.Key(false), SeqOff: 1_000_000, TSOff: 300})

		const cut = 600 // a multiple of 8
		first, last := fragment(whole, &p, 0, cut), fragment(whole, &p, cut, p.End-p.L4)
		var body []byte
		for _, f := range [][]byte{first, last} {
			var q frame.Parsed
			frame.Parse(f, &q)
			if q.Kind != frame.KindFragment {
				t.Fatalf("%s: the fragment is taken for %v", c.name, q.Kind)
			}
			tb.In(2, f, &q)
			body = append(body, f[q.L4:q.End]...)
		}
		tb.In(2, whole, &p)
		if p.Ack != 4_000_000 || !p.Verify(whole) {
			t.Fatalf("%s: the whole segment acknowledges %d", c.name, p.Ack)
		}
		if want := whole[p.L4:p.End]; string(body) != string(want) {
			t.Errorf("%s: the guest gets\n% x\nwant\n% x", c.name, body[:40], want[:40])
		}
	}
}

// fragment is the part [from, to) of the segment b.
func fragment(b []byte, p *frame.Parsed, from, to int) []byte {
	be := binary.BigEndian
	f := append([]byte(nil), b[:p.L4]...)
	more := uint16(1)
	if p.L4+to == p.End {
		more = 0
	}
	if p.IPv6 {
		f = append(f, f[p.L3+6], 0, 0, 0, 0, 0, 0, 9)
		f[p.L3+6] = 44
		be.PutUint16(f[p.L4+2:], uint16(from)|more)
		be.PutUint16(f[p.L3+4:], uint16(8+to-from))
	} else {
		be.PutUint16(f[p.L3+2:], uint16(p.L4-p.L3+to-from))
		be.PutUint16(f[p.L3+6:], more<<13|uint16(from/8))
	}
	return append(f, b[p.L4+from:p.L4+to]...)
}
