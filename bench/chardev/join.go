package chardev

import (
	"bytes"
	"encoding/binary"

	"colod/internal/frame"
)

// This file merges consecutive TCP segments of the secondary, so that they are compared as one. A
// slot is a frame with its memory, and a chunk is the buffer into which frames were read (pool.go).

// maxJoined bounds a joined segment: an IP packet's length.
const maxJoined = 1<<16 - 1

// joins puts the payload of the frame b, without virtio-net header, behind that of t if it is the
// next segment of the same stream and its headers say nothing new: as receive offload does it in a
// network stack (GRO). Both lie in one chunk, b behind t. The header's length and checksums stay
// those of the first.
func (t *slot) joins(b []byte) bool {
	p := &t.P
	l3, l4, pay := p.L3-frame.VnetLen, p.L4-frame.VnetLen, p.Payload-frame.VnetLen
	if p.Kind != frame.KindTCP || p.Len() == 0 || p.GSOType != frame.GSONone || p.End != len(t.Buf) || len(b) <= pay ||
		p.End+len(b)-pay-p.L3 > maxJoined {
		return false
	}
	if binary.BigEndian.Uint32(b[l4+4:]) != uint32(p.SegEnd()) || p.Flags&^(frame.ACK|frame.PSH) != 0 {
		return false
	}
	// Acknowledgement, length of the header, flags and window; then, of IP, what is neither length,
	// identification nor checksum.
	h := t.Buf[frame.VnetLen:p.Payload]
	if (binary.BigEndian.Uint64(h[l4+8:])^binary.BigEndian.Uint64(b[l4+8:]))&^(frame.PSH<<16) != 0 {
		return false
	}
	if p.IPv6 {
		if int(binary.BigEndian.Uint16(b[l3+4:])) != len(b)-l3-40 || !bytes.Equal(h[:l3+4], b[:l3+4]) || !bytes.Equal(h[l3+6:l4+4], b[l3+6:l4+4]) {
			return false
		}
	} else if int(binary.BigEndian.Uint16(b[l3+2:])) != len(b)-l3 || binary.BigEndian.Uint32(h[l3+6:]) != binary.BigEndian.Uint32(b[l3+6:]) ||
		!bytes.Equal(h[:l3+2], b[:l3+2]) || !bytes.Equal(h[l3+12:l4+4], b[l3+12:l4+4]) {
		return false
	}
	if !bytes.Equal(h[l4+18:], b[l4+18:pay]) { // urgent pointer and options
		return false
	}
	t.grow(b[pay:])
	return true
}

// plain says that a virtio-net header asks for no segmentation.
func plain(h []byte) bool { return h[1] == frame.GSONone }

// grow puts b, which lies behind t in its chunk, right behind it.
func (t *slot) grow(b []byte) {
	n := len(t.mem)
	t.mem = t.mem[:n+len(b)]
	copy(t.mem[n:], b)
	t.Buf = t.mem[headroom:]
	t.P.End += len(b)
	t.ch.live += len(b)
}
