package compare

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"

	"colod/internal/frame"
)

// posMask limits a stream position to the 48 bits that fit in a nonce.
const posMask = 1<<48 - 1

// digester computes keyed digests: the tag of AES-128-GCM, with the bytes as additional data. The
// nonce binds a digest to its place. It consists of the flow number, the stream position or
// datagram index, and the length. A flow number is never sent for two flows in a session. A session
// is one period of protection (proxy.Session). Digests travel only inside TLS, and each session has
// its own key.
//
// The 128-bit tag was faster than any hash that was measured. A digest does not show where the
// bytes differ, so a report fetches the bytes afterwards.
type digester struct {
	aead  cipher.AEAD     // AES-128-GCM with the session's key
	nonce [12]byte        // scratch space for sum
	tag   [DigestLen]byte // the last result of sum
	join  []byte          // scratch space for a range that spans several frames
}

func newDigester(key [16]byte) *digester {
	block, err := aes.NewCipher(key[:])
	if err != nil {
		panic(err) // the key's type guarantees a valid length
	}
	aead, err := cipher.NewGCM(block)
	if err != nil {
		panic(err)
	}
	return &digester{aead: aead}
}

// sum returns the digest of data. The result is valid until the next call.
func (d *digester) sum(flow uint32, pos uint64, data []byte) *[DigestLen]byte {
	binary.BigEndian.PutUint32(d.nonce[:], flow)
	binary.BigEndian.PutUint64(d.nonce[4:], pos<<16|uint64(uint16(len(data))))
	d.aead.Seal(d.tag[:0], d.nonce[:], nil, data)
	return &d.tag
}

// selectCompared returns the range of a datagram's frame that must be equal in both copies. meta
// packs the header fields that must be equal too: TTL, TOS, fragment word, ICMP type and code, and
// segment size. Checksums are left out, and so are the IP identification and the flow label, which
// each copy chooses at random.
func selectCompared(buf []byte, p *frame.Parsed) (from, to int, meta uint64) {
	to = p.End
	switch p.Kind {
	case frame.KindOther:
		return min(frame.VnetLen, len(buf)), len(buf), 0
	case frame.KindARP:
		return p.L3, to, 0
	case frame.KindUDP:
		from = p.L4 + 8
	case frame.KindICMP, frame.KindND, frame.KindGroup:
		from = p.L4 + 4
	default:
		from = p.L4
	}
	from = min(from, to)
	meta = uint64(p.TTL)<<56 | uint64(p.TOS)<<48 | uint64(p.Frag)<<32 | uint64(p.ICMPType)<<24 | uint64(p.ICMPCode)<<16 | uint64(p.GSOSize)
	fixed := 20
	if p.IPv6 {
		fixed = 40
		if p.Kind == frame.KindFragment {
			fixed = p.L4 - p.L3 // skip the last extension header, which has the identification
		}
	}
	// Hash the options and extension headers with FNV-1a.
	for _, b := range buf[min(p.L3+fixed, p.L4):p.L4] {
		meta = (meta ^ uint64(b)) * 0x100000001b3
	}
	return from, to, meta
}
