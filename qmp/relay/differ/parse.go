package differ

import "encoding/binary"

// This file finds the VM's pages in QEMU's migration stream, so that the Encoder can compare each
// page with its earlier content. A block here is one of QEMU's named areas of memory.

// QEMU's migration stream (migration/savevm.c and migration/ram.c there): a section of memory is a
// byte for its kind, a number of 32 bits, and records. A record begins with 64 bits, in network
// order: an offset in a block of memory, and flags in the lower 12.
const (
	sectionPart = 0x02
	sectionEnd  = 0x03

	flagZero     = 0x02 // one byte follows, which fills the page
	flagPage     = 0x08
	flagEnd      = 0x10 // of the section
	flagContinue = 0x20 // of the same block as the record before; else its name follows, with a byte for the length

	pageSize  = 4096
	flagsMask = pageSize - 1
)

// place is the part of the stream that the parser is in.
type place uint8

const (
	outside  place = iota // anything, until a section of memory begins
	inHeader              // of a record
	inLength              // of a block's name
	inName
	inFill
	inPage
)

// parser finds the pages in a stream that comes in any pieces. It may be wrong: then it takes other
// bytes for pages, or none.
type parser struct {
	at     place
	hi, lo uint64 // outside: the newest 16 bytes
	have   int    // bytes of the present header or name
	head   [8]byte
	name   [256]byte
	length int
	flags  uint64
	addr   uint64
	block  uint64 // a hash of the block's name
	left   int    // bytes of the page that are still to come

	ram   uint64 // number of the section of memory
	known bool
	ended uint64 // how many sections of memory have ended
}

// A first section of memory ends its header with the length and text of its name, instance 0 and
// version 4.
const (
	startName   = 0x03<<24 | 'r'<<16 | 'a'<<8 | 'm'
	startNumber = 4
)

// next takes bytes off b up to the next place where a page begins or continues. It returns how many
// bytes belong to no page, and then how many belong to the page that is under way.
func (p *parser) next(b []byte) (plain, page int) {
	i := 0
	for i < len(b) {
		switch p.at {
		case outside:
			i += p.search(b[i:])
		case inHeader:
			n := copy(p.head[p.have:], b[i:])
			p.have += n
			i += n
			if p.have == len(p.head) {
				p.record(binary.BigEndian.Uint64(p.head[:]))
			}
		case inLength:
			p.length, p.have, p.at = int(b[i]), 0, inName
			i++
			if p.length == 0 {
				p.at = outside
			}
		case inName:
			n := copy(p.name[p.have:p.length], b[i:])
			p.have += n
			i += n
			if p.have < p.length {
				break
			}
			if !readable(p.name[:p.length]) { // the state of a device has looked like memory
				p.at, p.hi, p.lo = outside, 0, 0
				break
			}
			p.block = hash(p.name[:p.length])
			p.body()
		case inFill:
			i++
			p.at, p.have = inHeader, 0
		case inPage:
			n := min(p.left, len(b)-i)
			p.left -= n
			if p.left == 0 {
				p.at, p.have = inHeader, 0
			}
			return i, n
		}
	}
	return i, 0
}

// record looks at the header of a record.
func (p *parser) record(head uint64) {
	p.flags, p.addr = head&flagsMask, head&^flagsMask
	switch p.flags {
	case flagPage, flagZero:
		p.at = inLength
	case flagPage | flagContinue, flagZero | flagContinue:
		p.body()
	default: // the end of the section, or nothing that is known here
		p.ended++
		p.at, p.hi, p.lo = outside, 0, 0
	}
}

// body begins what follows the header and the name.
func (p *parser) body() {
	if p.flags&flagPage != 0 {
		p.at, p.left = inPage, pageSize
	} else {
		p.at = inFill
	}
}

// search looks for the beginning of a section of memory, and returns how many bytes it has taken.
func (p *parser) search(b []byte) int {
	for i, c := range b {
		p.hi, p.lo = p.hi<<8|p.lo>>56, p.lo<<8|uint64(c)
		switch {
		case !p.known:
			// The section's number stands before its name.
			if p.lo == startNumber && uint32(p.hi) == startName {
				p.ram, p.known = p.hi>>32, true
			}
		case uint32(p.lo) == uint32(p.ram):
			if kind := byte(p.lo >> 32); kind == sectionPart || kind == sectionEnd {
				p.at, p.have = inHeader, 0
				return i + 1
			}
		}
	}
	return len(b)
}

// readable reports whether b may be the name of a block. The first record of a checkpoint may be of
// the same block as the last one of the checkpoint before, so a wrong name would last.
func readable(b []byte) bool {
	for _, c := range b {
		if c <= ' ' || c > '~' {
			return false
		}
	}
	return true
}

// hash is FNV-1a.
func hash(b []byte) uint64 {
	h := uint64(14695981039346656037)
	for _, c := range b {
		h = (h ^ uint64(c)) * 1099511628211
	}
	return h
}
