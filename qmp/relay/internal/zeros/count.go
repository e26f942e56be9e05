package zeros

import "encoding/binary"

// This file counts the pages of zeros in QEMU's migration stream, and changes nothing in it.
// zeros.go has the constants of that stream's format.

// Counter counts the pages of zeros in checkpoints. Both QEMUs handle 4 KiB for each such page, so
// the length of the stream does not show what they cost. It stops at the first part of a checkpoint
// that is no memory. Its zero value counts nothing until Begin.
type Counter struct {
	Pages uint64 // in all checkpoints

	next      func(*Counter) // takes the head when it is complete; nil: the rest is not read
	head      [8]byte
	have      int
	want      int
	skip      int // bytes before the next head
	bodyBytes int // of the record whose name is being read
}

// Begin says that the next bytes are a checkpoint's state, with QEMU's message VMSTATE_SEND first.
func (c *Counter) Begin() { c.expect(4, sectionHead, (*Counter).readSection) }

// Count takes the next bytes of the stream.
func (c *Counter) Count(b []byte) {
	for c.next != nil && len(b) > 0 {
		n := min(c.skip, len(b))
		c.skip, b = c.skip-n, b[n:]
		n = copy(c.head[c.have:c.want], b)
		if c.have, b = c.have+n, b[n:]; c.have == c.want {
			c.next(c)
		}
	}
}

// expect passes over skip bytes, and then gives next a head of want bytes.
func (c *Counter) expect(skip, want int, next func(*Counter)) {
	c.skip, c.have, c.want, c.next = skip, 0, want, next
}

func (c *Counter) readSection() {
	switch c.head[0] {
	case command:
		c.expect(int(binary.BigEndian.Uint16(c.head[3:])), sectionHead, (*Counter).readSection)
	case sectionPart, sectionEnd:
		c.expect(0, 8, (*Counter).readRecord)
	default:
		c.next = nil
	}
}

func (c *Counter) readRecord() {
	flags := binary.BigEndian.Uint64(c.head[:]) % pageSize
	switch flags &^ flagContinue {
	case flagZero:
		c.Pages++
		c.bodyBytes = 1
	case flagPage:
		c.bodyBytes = pageSize
	default:
		c.next = nil
		return
	}
	if flags&flagContinue == 0 {
		c.expect(0, 1, (*Counter).readNameLength)
		return
	}
	c.expect(c.bodyBytes, 8, (*Counter).readRecord)
}

func (c *Counter) readNameLength() { c.expect(int(c.head[0])+c.bodyBytes, 8, (*Counter).readRecord) }
