// Package zeros removes pages of zeros from the first copy of a VM, where the secondary has zeros
// already.
//
// QEMU sends nine bytes for such a page, but the secondary's QEMU then writes 4 KiB into its
// checkpoint cache (ram_load_precopy in migration/ram.c). That makes the whole cache resident. It
// also builds up seconds of work in a few MiB of socket buffers, for which the paused VM waits at
// the end of the copy.
//
// The filter changes the stream, so it never guesses. It follows the stream from its first byte,
// and from the first thing that it does not know, it passes everything on. The package does no I/O.
package zeros

import (
	"encoding/binary"
	"fmt"
)

const pageSize = 4096

// The parts of QEMU's migration stream: migration/savevm.c, migration/savevm.h and migration/ram.c.
const (
	fileHeader = "QEVM\x00\x00\x00\x03"

	sectionStart  = 0x01
	sectionPart   = 0x02
	sectionEnd    = 0x03
	sectionFull   = 0x04
	configuration = 0x07
	command       = 0x08
	sectionFooter = 0x7e

	// Commands that nothing follows but their own arguments.
	commandOpenReturnPath  = 1
	commandPing            = 2
	commandEnableCOLO      = 8
	commandSwitchoverStart = 11

	ramSection = "\x03ram\x00\x00\x00\x00\x00\x00\x00\x04" // its name, instance 0 and version 4
	// Proxmox VE's QEMU adds this section to the first migration of each process (its patch
	// "Migrate dirty bitmap state via savevm"). It has one part: a length of 64 bits, and that many
	// bytes.
	proxmoxSection = "\x09pbs-state\x00\x00\x00\x00\x00\x00\x00\x01"

	flagZero     = 0x02
	flagSizes    = 0x04
	flagPage     = 0x08
	flagEnd      = 0x10
	flagContinue = 0x20 // the page is in the same block as the one before

	// sectionHead is the length of a section's kind and number.
	sectionHead = 5
	// longestItem is the length of the start of a section: its head, name, instance and version.
	longestItem = sectionHead + 1 + 255 + 8
)

type state uint8

const (
	atFileHeader state = iota
	betweenSections
	inBlockList
	inRecords
	atLength // of Proxmox VE's section
	done
)

// Filter is for one stream.
type Filter struct {
	block   string   // name of the VM's main memory
	touched []uint64 // one bit per page of that memory that may hold anything but zeros in the secondary
	dropped uint64

	state    state
	partial  []byte // the beginning of an item
	skip     uint64 // bytes that are passed on unread
	ram      uint32 // number of the section of memory
	hasRAM   bool
	open     uint32 // number of the newest section, which its footer repeats
	unlisted uint64 // bytes of memory that the list of blocks has not named yet
	inMain   bool   // the newest record was one of main memory
	lastPart bool   // this section ends the first copy
	unknown  string // the part of the stream at which the filter gave up
}

// New returns a filter for the block of memory with this name. touched has a bit set for each page
// that is not known to be zero in the secondary, and belongs to the filter. Pages beyond it are
// left alone.
func New(block string, touched []uint64) *Filter { return &Filter{block: block, touched: touched} }

// Done reports whether the rest of the stream stays as it is. A nil Filter is done.
func (f *Filter) Done() bool { return f == nil || f.state == done }

// Unknown names the part of the stream at which the filter gave up; "" if it has not.
func (f *Filter) Unknown() string { return f.unknown }

func (f *Filter) giveUp(format string, a ...any) {
	f.state, f.unknown = done, fmt.Sprintf(format, a...)
}

// Dropped is the number of bytes of memory that were left out.
func (f *Filter) Dropped() uint64 { return f.dropped * pageSize }

// Append appends to dst what remains of b, the next bytes of the stream. It keeps back only the
// beginning of a header, with which QEMU could do nothing.
func (f *Filter) Append(dst, b []byte) []byte {
	for len(b) > 0 && f.state != done {
		if f.skip > 0 {
			n := min(f.skip, uint64(len(b)))
			dst, b, f.skip = append(dst, b[:n]...), b[n:], f.skip-n
			continue
		}
		item, had := b, len(f.partial)
		if had > 0 {
			item = append(f.partial, b[:min(len(b), longestItem)]...)
		}
		n, drop := f.readItem(item)
		switch {
		case f.state == done:
			dst = append(dst, f.partial...)
			f.touched, f.partial = nil, nil
		case n == 0:
			f.partial = append(f.partial, b...)
			return dst
		default:
			if !drop {
				dst = append(dst, item[:n]...)
			}
			b, f.partial = b[n-had:], f.partial[:0]
		}
	}
	return append(dst, b...)
}

// readItem reads the header at the beginning of b, and returns its length. It returns 0 if b is too
// short, and changes nothing then.
func (f *Filter) readItem(b []byte) (n int, drop bool) {
	switch f.state {
	case atFileHeader:
		if n = min(len(b), len(fileHeader)); string(b[:n]) != fileHeader[:n] {
			f.giveUp("an unknown header")
		} else if n < len(fileHeader) {
			return 0, false
		} else {
			f.state = betweenSections
		}
	case betweenSections:
		n = f.readSection(b)
	case inBlockList:
		n = f.readBlock(b)
	case inRecords:
		return f.readRecord(b)
	case atLength:
		if len(b) >= 8 {
			n, f.skip, f.state = 8, binary.BigEndian.Uint64(b), betweenSections
		}
	}
	return n, false
}

func (f *Filter) readSection(b []byte) int {
	switch b[0] {
	case sectionStart, sectionPart, sectionEnd, sectionFull, sectionFooter, configuration, command:
	default:
		f.giveUp("a section of kind %d", b[0])
	}
	if len(b) < sectionHead || f.state == done {
		return 0
	}
	number := binary.BigEndian.Uint32(b[1:])
	switch kind := b[0]; {
	case kind == configuration: // the name of the machine's type follows
		f.skip = uint64(number)
	case kind == command:
		switch number >> 16 {
		case commandOpenReturnPath, commandPing, commandEnableCOLO, commandSwitchoverStart:
			f.skip = uint64(number & 0xffff)
		default:
			f.giveUp("the command %d", number>>16)
		}
	case kind == sectionStart || kind == sectionFull:
		return f.readSectionName(b, number)
	case kind == sectionFooter && number == f.open:
	case kind != sectionFooter && f.hasRAM && number == f.ram:
		f.state, f.open, f.lastPart = inRecords, number, kind == sectionEnd
	default:
		f.giveUp("a part of the unknown section %d", number)
	}
	return sectionHead
}

// readSectionName reads the header with which a section begins. Sections do not say how long they
// are, so the filter cannot pass one that it does not know.
func (f *Filter) readSectionName(b []byte, number uint32) int {
	if len(b) == sectionHead {
		return 0
	}
	n := sectionHead + 1 + int(b[sectionHead]) + 8
	if len(b) < n {
		return 0
	}
	switch name := string(b[sectionHead:n]); {
	case b[0] == sectionStart && name == ramSection && !f.hasRAM:
		f.ram, f.hasRAM, f.state = number, true, inRecords
	case b[0] == sectionStart && name == proxmoxSection:
		f.state = atLength
	default:
		f.giveUp("the section %q in version %d", b[sectionHead+1:n-8], binary.BigEndian.Uint32(b[n-4:]))
	}
	f.open = number
	return n
}

// readBlock reads an entry of the list of blocks: a name and a size.
func (f *Filter) readBlock(b []byte) int {
	n := 1 + int(b[0]) + 8
	if len(b) < n {
		return 0
	}
	size := binary.BigEndian.Uint64(b[n-8:])
	if b[0] == 0 || size == 0 || size > f.unlisted {
		f.giveUp("an unknown list of memory blocks")
	} else if f.unlisted -= size; f.unlisted == 0 {
		f.state = inRecords
	}
	return n
}

func (f *Filter) readRecord(b []byte) (n int, drop bool) {
	if n = 8; len(b) < n {
		return 0, false
	}
	head := binary.BigEndian.Uint64(b)
	flags, page := head%pageSize, head/pageSize
	kind := flags &^ flagContinue
	switch {
	case flags == flagEnd && f.lastPart:
		f.state = done
		return 0, false
	case flags == flagEnd:
		f.state = betweenSections
		return n, false
	case flags == flagSizes && page > 0:
		f.state, f.unlisted = inBlockList, page*pageSize
		return n, false
	case kind != flagZero && kind != flagPage:
		f.giveUp("a page with the flags %#x", flags)
		return 0, false
	}
	inMain, named := f.inMain, flags&flagContinue == 0
	if named {
		if len(b) <= n || len(b) < n+1+int(b[n]) {
			return 0, false
		}
		inMain = string(b[n+1:][:b[n]]) == f.block
		n += 1 + int(b[n])
	}
	zeros := false
	if kind == flagPage {
		f.skip = pageSize
	} else if n++; len(b) < n {
		return 0, false
	} else {
		zeros = b[n-1] == 0 // the byte that fills the page
	}
	f.inMain = inMain
	if !inMain || page/64 >= uint64(len(f.touched)) {
		return n, false
	}
	word, bit := &f.touched[page/64], uint64(1)<<(page%64)
	if !zeros {
		*word |= bit
	}
	// A record with a name stays, because those behind it depend on the name.
	if drop = *word&bit == 0 && !named; drop {
		f.dropped++
	}
	return n, drop
}
