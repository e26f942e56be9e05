package seqadj

import (
	"net/netip"
	"testing"

	"colod/compare"
	"colod/internal/frame"
	"colod/internal/frame/frametest"
)

// TestErrorsAreRewritten: an ICMP error about a rewritten connection quotes what its receiver has
// sent, in both directions: otherwise nobody would believe that his segments are too long for the
// way.
func TestErrorsAreRewritten(t *testing.T) {
	const seqOff, tsOff = 1_000_000, 300
	for _, c := range []struct {
		name, router, vm, client string
		redirect                 bool
	}{
		{"IPv4", "198.51.100.9", "192.0.2.2", "192.0.2.1", false},
		{"IPv6", "2001:db8:9::9", "2001:db8::2", "2001:db8::1", false},
		{"IPv6 redirect", "fe80::9", "2001:db8::2", "2001:db8::1", true},
	} {
		router, vm, client := netip.MustParseAddr(c.router), netip.MustParseAddr(c.vm), netip.MustParseAddr(c.client)
		g, cl := frametest.Addr{IP: vm, Port: 80}, frametest.Addr{IP: client, Port: 40000}
		typ, code := uint8(3), uint8(4) // fragmentation needed
		if vm.Is6() {
			typ, code = 2, 0 // packet too big
		}
		for _, fromVM := range []bool{true, false} {
			// What the client's side of the path sees, and what the VM's side sees, of the same
			// segment.
			outside := frametest.TCP{Src: g, Dst: cl, Seq: 5_000_000, Ack: 70, Flags: frame.ACK, Options: frametest.TS(1000, 7)}
			inside := outside
			inside.Seq, inside.Options = outside.Seq-seqOff, frametest.TS(1000-tsOff, 7)
			if !fromVM {
				outside = frametest.TCP{Src: cl, Dst: g, Seq: 70, Ack: 5_000_000, Flags: frame.ACK, Options: frametest.TS(7, 1000)}
				inside = outside
				inside.Ack, inside.Options = outside.Ack-seqOff, frametest.TS(7, 1000-tsOff)
			}
			about := func(s frametest.TCP, from, to netip.Addr) ([]byte, *frame.Parsed) {
				var p frame.Parsed
				b := s.Bytes()
				frame.Parse(b, &p)
				body := append([]byte{0, 0, 5, 0x78}, b[p.L3:p.End]...)
				if c.redirect {
					typ, body = 137, frametest.Redirect(router, client, b[p.L3:p.End])
				}
				b = frametest.ICMP(frametest.Link{}, from, to, typ, code, body)
				frame.Parse(b, &p)
				return b, &p
			}
			tb := New()
			var p frame.Parsed
			frame.Parse(inside.Bytes(), &p)
			tb.Add(1, compare.Adjusted{Key: p.Key(fromVM), SeqOff: seqOff, TSOff: tsOff})
			var got, want []byte
			if fromVM { // a router sends an error to the VM
				b, p := about(outside, router, vm)
				tb.In(2, b, p)
				got = b
				want, _ = about(inside, router, vm)
			} else { // the VM sends an error to the client
				b, p := about(inside, vm, client)
				tb.Out(2, b, p, p.Len())
				got = b
				want, _ = about(outside, vm, client)
			}
			if string(got) != string(want) {
				t.Errorf("%s, segment of the guest: %t\ngot  % x\nwant % x", c.name, fromVM, got, want)
			}
		}
	}
}
