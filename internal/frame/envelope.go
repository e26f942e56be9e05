package frame

import "encoding/binary"

// An Envelope is a hash of the header fields of a frame that must be equal in both copies of a VM,
// and that no other comparison covers. The table in package compare lists them. It does not depend
// on how a stream is cut into segments.
//
// The low half is the Route. The high half stands for the unusual flags and options of a TCP
// segment, and is 0 if there are none.
//
// Hosts exchange envelopes, and recordings store them, so the hash must not change.
type Envelope uint64

// Route returns the part of e for the headers below TCP. It is not 0 in the envelope of any frame.
func (e Envelope) Route() Envelope { return e & 0xffffffff }

// IsUnusual reports whether the segment has unusual flags or options.
func (e Envelope) IsUnusual() bool { return e != e.Route() }

// hash is the state of an envelope's computation. Each step is a bijection.
type hash uint64

const hashSeed hash = 0x243f6a8885a308d3

func (h hash) addWord(w uint64) hash {
	h = (h ^ hash(w)) * 0x9e3779b97f4a7c15
	return h ^ h>>32
}

func (h hash) addBytes(b []byte) hash {
	for _, c := range b {
		h = h.addWord(uint64(c))
	}
	return h
}

// finish returns 32 bits, which are not all 0.
func (h hash) finish() Envelope { return Envelope(max(uint32(h), 1)) }

// ComputeEnvelope returns the envelope of the frame buf. seqOff translates its sequence numbers
// into the space in which envelopes are compared.
func (p *Parsed) ComputeEnvelope(buf []byte, seqOff uint32) Envelope {
	const l3, l4 = VnetLen + etherLen, VnetLen + etherLen + 20
	if p.Kind != KindTCP || p.L3 != l3 || p.L4 != l4 {
		return p.computeAnyEnvelope(buf, seqOff)
	}
	// TCP in IPv4 without tags and options, as most frames are. The steps are the same.
	le, head := binary.LittleEndian, (*[l4 + 20]byte)(buf)
	fields := uint64(p.TTL)<<8 | uint64(p.TOS&^3) | uint64(head[l3+6]&0xc0)<<16
	route := hashSeed.addWord(le.Uint64(head[VnetLen+6:])).addWord(le.Uint64(head[VnetLen:])).addWord(fields).finish()
	if p.Flags&(SYN|RST|URG|ACK) == ACK {
		// The byte has the header's length, and reserved bits that must be 0.
		if n := head[l4+12]; n == 5<<4 || n == 8<<4 && binary.BigEndian.Uint32(buf[l4+20:]) == 0x0101080a {
			return route
		}
	}
	return route | p.hashUnusual(buf, seqOff)<<32
}

// computeAnyEnvelope is ComputeEnvelope for all kinds of frames.
func (p *Parsed) computeAnyEnvelope(buf []byte, seqOff uint32) Envelope {
	le := binary.LittleEndian
	if p.Kind == KindOther {
		return hashSeed.addWord(uint64(p.GSOType)<<16 | uint64(p.GSOSize)).finish()
	}
	ether := buf[VnetLen:p.L3]
	h := hashSeed.addWord(le.Uint64(ether[6:])).addBytes(ether[etherLen:])
	if p.Kind != KindARP && p.Kind != KindND && p.Kind != KindGroup {
		h = h.addWord(le.Uint64(ether))
	}
	if p.Kind == KindARP {
		return h.finish()
	}

	ip := buf[p.L3:p.L4]
	fields := uint64(p.TTL)<<8 | uint64(p.TOS&^3)
	if p.IPv6 {
		extensions := ip[ip6Len:]
		if p.Kind == KindFragment {
			extensions = extensions[:len(extensions)-4] // without the identification
		}
		h = h.addWord(fields | uint64(ip[6])<<16).addBytes(extensions)
	} else {
		h = h.addWord(fields | uint64(ip[6]&0xc0)<<16).addBytes(ip[20:])
	}

	switch p.Kind {
	case KindTCP:
		return h.finish() | p.hashUnusual(buf, seqOff)<<32
	case KindUDP:
		h = h.addBytes(buf[p.L4+4 : p.L4+6]) // the length
	case KindGroup:
		h = h.addBytes(buf[p.L4+1 : p.L4+2]) // IGMP's longest time to respond
	}
	return h.addWord(uint64(p.GSOType)).finish()
}

// Bits of the TCP header's byte with the data offset.
const (
	tcpReserved    = 0x0e
	tcpAccurateECN = 0x01
)

// hashUnusual returns the high half of a segment's envelope.
func (p *Parsed) hashUnusual(buf []byte, seqOff uint32) Envelope {
	tcp, h := buf[p.L4:p.Payload], hashSeed
	bits := uint64(tcp[12]&tcpReserved) << 8
	switch {
	case p.Flags&SYN != 0:
		bits |= uint64(tcp[12]&tcpAccurateECN)<<8 | uint64(p.Flags&(ECE|CWR|RST))
	case p.Flags&RST != 0:
		h = h.addBytes(buf[p.Payload:p.End])
	default:
		bits |= uint64(^p.Flags & ACK)
	}
	if p.Flags&URG != 0 {
		end := p.Seq.Add(seqOff + uint32(binary.BigEndian.Uint16(tcp[18:])))
		bits |= uint64(end)<<32 | URG
	}
	if bits != 0 {
		h = h.addWord(bits)
	}
	if hasOnlyTimestamps := len(tcp) == 32 && binary.BigEndian.Uint32(tcp[20:]) == 0x0101080a; !hasOnlyTimestamps {
		for option, rest := splitOption(tcp[20:]); option != nil; option, rest = splitOption(rest) {
			if !p.isAccountedFor(option) {
				h = h.addBytes(option)
			}
		}
	}
	if h == hashSeed {
		return 0
	}
	return h.finish()
}

// splitOption returns the first TCP option in list that is not padding, and the options after it.
// It returns nil at the end of the list. A malformed option takes all the rest.
func splitOption(list []byte) (option, rest []byte) {
	for len(list) > 0 && list[0] == 1 {
		list = list[1:]
	}
	switch {
	case len(list) == 0 || list[0] == 0:
		return nil, nil
	case len(list) == 1 || list[1] < 2 || int(list[1]) > len(list):
		return list, nil
	}
	return list[:list[1]], list[list[1]:]
}

// HasOption reports whether the TCP frame buf has an option of this kind.
func (p *Parsed) HasOption(buf []byte, kind byte) bool {
	for option, rest := splitOption(buf[p.L4+20 : p.Payload]); option != nil; option, rest = splitOption(rest) {
		if option[0] == kind {
			return true
		}
	}
	return false
}

// isAccountedFor reports whether a TCP option of the segment p stays out of its envelope, because
// it is rewritten, removed, harmless, or compared by its value.
func (p *Parsed) isAccountedFor(option []byte) bool {
	n, isSYN := len(option), p.Flags&SYN != 0
	if n < 2 || int(option[1]) != n {
		return false
	}
	switch option[0] {
	case 2: // maximum segment size
		return isSYN && n == 4
	case 3: // window scale
		return isSYN && n == 3
	case 4: // SACK permitted
		return isSYN && n == 2
	case 5: // SACK
		return n > 2 && (n-2)%8 == 0
	case 8: // timestamps
		return n == 10
	case OptionMPTCP:
		return isSYN
	case 172, 174: // the counters of accurate ECN
		return true
	}
	return false
}
