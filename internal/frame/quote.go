package frame

import "encoding/binary"

// This file finds TCP headers inside frames of other kinds: in the packet that an ICMP error
// quotes, and in the first fragment of an IP packet.

// Quoted finds the TCP segment that an ICMP or ICMPv6 error or redirect quotes, such as
// "fragmentation needed" or "packet too big", and describes it in q: the receiver of the error has
// sent that segment. A router may have cut the quotation short. Ports and sequence number are
// always there (RFC 792); if the header is not whole, q has nothing else of it and Payload is L4.
func (p *Parsed) Quoted(buf []byte, q *Parsed) bool {
	at, end := min(p.L4+8, p.End), p.End
	switch {
	case p.Kind == KindND && p.ICMPType == redirect6:
		if at, end = p.redirected(buf); at == end {
			return false
		}
	case p.Kind != KindICMP || p.IPv6 && p.ICMPType >= 128 || !p.IPv6 && !icmpError(p.ICMPType):
		return false
	}
	*q = Parsed{WScale: -1, Ether: p.Ether, VLAN: p.VLAN, IPv6: p.IPv6, L3: at, End: end}
	h := buf[q.L3:q.End]
	switch {
	case p.IPv6 && len(h) >= ip6Len && h[0]>>4 == 6:
		copy(q.Src[:], h[8:24])
		copy(q.Dst[:], h[24:40])
		q.extensions(buf, h[6], q.L3+ip6Len)
	case !p.IPv6 && len(h) >= 20 && h[0]>>4 == 4 && h[0]&15 >= 5 && len(h) >= int(h[0]&15)*4 && binary.BigEndian.Uint16(h[6:])&0x1fff == 0:
		putMapped(&q.Src, h[12:16])
		putMapped(&q.Dst, h[16:20])
		q.Proto, q.L4 = h[9], q.L3+int(h[0]&15)*4
		q.transport(buf)
	}
	if q.Kind == KindTCP {
		return true
	}
	if q.Proto != ProtoTCP || q.Kind == KindFragment || q.L4+8 > q.End {
		return false
	}
	h = buf[q.L4:]
	q.Kind, q.Payload = KindTCP, q.L4
	q.SrcPort, q.DstPort, q.Seq = binary.BigEndian.Uint16(h), binary.BigEndian.Uint16(h[2:]), Num(binary.BigEndian.Uint32(h[4:]))
	return true
}

// redirect6 is the type of ICMPv6's redirect.
const redirect6 = 137

// redirected is where a redirect holds the packet that caused it: in its option of type 4, after
// target and destination (RFC 4861 sections 4.5 and 4.6.3).
func (p *Parsed) redirected(buf []byte) (at, end int) {
	for at := p.L4 + 40; at+8 <= p.End; {
		n := int(buf[at+1]) * 8
		switch {
		case n == 0:
			return 0, 0
		case buf[at] == 4:
			return at + 8, min(at+n, p.End)
		}
		at += n
	}
	return 0, 0
}

// icmpError says whether ICMP messages of type t quote a packet: destination unreachable, source
// quench, redirect, time exceeded, parameter problem (RFC 792).
func icmpError(t uint8) bool { return t == 3 || t == 4 || t == 5 || t == 11 || t == 12 }

// RewriteQuoted applies e to the segment q that the error buf quotes; p describes the error. Its
// checksum stays right.
func (e Edit) RewriteQuoted(buf []byte, p, q *Parsed) {
	if q.Payload > q.L4 {
		e.Rewrite(buf, q) // the quoted checksum takes the change up: the sum over the error stays as it was
		return
	}
	if e.SeqAdd == 0 {
		return
	}
	var d delta
	q.Seq = q.Seq.Add(e.SeqAdd)
	d.put32(buf, p.L4, q.L4+4, uint32(q.Seq))
	if !p.Partial(buf) {
		d.apply(buf, p.L4+2)
	}
}

// Begun finds the TCP segment that begins in the fragment buf, and describes it in q as far as the
// fragment has it. Its header is whole, or nothing is found.
func (p *Parsed) Begun(buf []byte, q *Parsed) bool {
	at := p.Frag & 0x1fff
	if p.IPv6 {
		at = p.Frag >> 3
	}
	if p.Kind != KindFragment || p.Proto != ProtoTCP || at != 0 {
		return false
	}
	*q = *p
	q.Frag = 0
	return q.transport(buf) && q.Kind == KindTCP
}
