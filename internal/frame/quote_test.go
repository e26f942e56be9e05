package frame_test

import (
	"bytes"
	"net/netip"
	"testing"

	"colod/internal/frame"
	"colod/internal/frame/frametest"
	"pgregory.net/rapid"
)

// icmpSum says whether the checksum of an ICMP or ICMPv6 frame is right.
func icmpSum(buf []byte, p *frame.Parsed) bool {
	if p.IPv6 {
		return p.Verify(buf)
	}
	return frametest.Sum(buf[p.L4:p.End], 0) == 0xffff
}

// TestQuoted: the segment that an error quotes is found and can be rewritten, however little a
// router quotes of it.
func TestQuoted(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		sent := segment(rt)
		was := parsed(sent)
		router, typ := netip.MustParseAddr("198.51.100.9"), uint8(3)
		to := netip.AddrFrom16(was.Src).Unmap()
		least := was.L4 + 8
		if was.IPv6 {
			router, typ = netip.MustParseAddr("2001:db8:9::9"), 2
		}
		quote := sent[was.L3:rapid.IntRange(least, was.End).Draw(rt, "quoted to")]
		l := frametest.Link{}
		for v := was.VLAN; v != 0; v >>= 16 {
			l.VLAN = append([]uint16{uint16(v & 0xfff)}, l.VLAN...)
		}
		body := append([]byte{0, 0, 5, 0x78}, quote...)
		if was.IPv6 && rapid.Bool().Draw(rt, "redirect") {
			if typ = 137; len(quote) > 255*8-8 {
				quote = quote[:255*8-8] // the longest option
			}
			body = frametest.Redirect(router, to, quote)
		}
		buf := frametest.ICMP(l, router, to, typ, 4, body)
		p := parsed(buf)
		var q frame.Parsed
		if !p.Quoted(buf, &q) {
			rt.Fatalf("nothing found in %+v", p)
		}
		if q.Key(true) != was.Key(true) || q.Seq != was.Seq {
			rt.Fatalf("found %v from %d on, want %v from %d on", q.Key(true), q.Seq, was.Key(true), was.Seq)
		}
		first := q
		e := frame.Edit{SeqAdd: rapid.Uint32().Draw(rt, "seq add"), AckAdd: 5, SACKAdd: 5, TSValAdd: 7, TSEcrAdd: 9}
		e.RewriteQuoted(buf, &p, &q)
		var again frame.Parsed
		if p.Quoted(buf, &again); again != q || q.Seq != was.Seq.Add(e.SeqAdd) || !icmpSum(buf, &p) {
			rt.Fatalf("rewritten: %+v\nread again: %+v\nchecksum right: %t", q, again, icmpSum(buf, &p))
		}
		frame.Edit{SeqAdd: -e.SeqAdd, AckAdd: -e.AckAdd, SACKAdd: -e.SACKAdd, TSValAdd: -e.TSValAdd, TSEcrAdd: -e.TSEcrAdd}.RewriteQuoted(buf, &p, &q)
		if p.Quoted(buf, &q); q != first || !icmpSum(buf, &p) {
			rt.Fatal("the opposite edit does not give the first segment")
		}
	})
}

// TestNothingQuoted: what is no error, and what quotes no beginning of a TCP segment, is left
// alone.
func TestNothingQuoted(t *testing.T) {
	tcp := frametest.TCP{Src: g4, Dst: c4, Seq: 1}.Bytes()[frame.VnetLen+14:]
	later, udp := bytes.Clone(tcp), bytes.Clone(tcp)
	later[7] = 100 // of a fragmented packet
	udp[9] = frame.ProtoUDP
	for name, c := range map[string]struct {
		typ   uint8
		quote []byte
	}{"echo": {8, tcp}, "later fragment": {3, later}, "UDP": {3, udp}, "seven bytes of TCP": {3, tcp[:27]}, "half an IP header": {3, tcp[:10]}, "nothing": {3, nil}} {
		buf := frametest.ICMP(frametest.Link{}, c4.IP, g4.IP, c.typ, 4, append(make([]byte, 4), c.quote...))
		p := parsed(buf)
		if p.Quoted(buf, new(frame.Parsed)) {
			t.Errorf("%s: found a TCP segment", name)
		}
	}
}

// TestRedirectWithoutPacket: a redirect need not quote anything, and its options may be nonsense.
func TestRedirectWithoutPacket(t *testing.T) {
	whole := frametest.Redirect(c6.IP, g6.IP, frametest.TCP{Src: g6, Dst: c6, Seq: 1}.Bytes()[frame.VnetLen+14:])
	endless := bytes.Clone(whole)
	endless[37] = 0 // length of the first option
	for name, body := range map[string][]byte{"no option": whole[:36], "another option": whole[:44], "cut short": whole[:60], "no length": endless, "no target": whole[:10]} {
		buf := frametest.ICMP(frametest.Link{}, c6.IP, g6.IP, 137, 0, body)
		p := parsed(buf)
		if p.Quoted(buf, new(frame.Parsed)) {
			t.Errorf("%s: found a TCP segment", name)
		}
	}
}

// FuzzQuoted: whatever an error quotes, what is found lies in it, and rewriting keeps the checksum
// right.
func FuzzQuoted(f *testing.F) {
	for _, c := range []frametest.TCP{
		{Src: g4, Dst: c4, Options: frametest.TS(1, 2), Payload: []byte("abc")},
		{Src: g6, Dst: c6, Link: frametest.Link{ExtFirst: 0, Extension: make([]byte, 8)}},
	} {
		buf := c.Bytes()
		p := parsed(buf)
		f.Add(p.IPv6, buf[p.L3:p.End])
	}
	f.Fuzz(func(t *testing.T, v6 bool, quote []byte) {
		src, dst, typ := c4.IP, g4.IP, uint8(11)
		if v6 {
			src, dst, typ = c6.IP, g6.IP, 3
		}
		if len(quote) > 1500 {
			return
		}
		buf := frametest.ICMP(frametest.Link{}, src, dst, typ, 0, append(make([]byte, 4), quote...))
		p := parsed(buf)
		var q frame.Parsed
		if !p.Quoted(buf, &q) {
			return
		}
		if q.L3 != p.L4+8 || q.L4 < q.L3+20 || q.L4+8 > q.End || q.End != p.End || q.Payload > q.End {
			t.Fatalf("found %+v in %+v", q, p)
		}
		frame.Edit{SeqAdd: 0x87654321, AckAdd: 1, SACKAdd: 2, TSValAdd: 3, TSEcrAdd: 4}.RewriteQuoted(buf, &p, &q)
		if !icmpSum(buf, &p) {
			t.Fatalf("wrong checksum: % x", buf)
		}
	})
}
