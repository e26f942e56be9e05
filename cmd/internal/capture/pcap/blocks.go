package pcap

import (
	"bufio"
	"encoding/binary"
	"fmt"
)

// maxPacket is the most that a packet in a capture may have, in bytes. tcpdump's own limit is 256
// KiB for networks.
const maxPacket = 16 << 20

// Types of pcapng's blocks: the three that hold packets, and the header of a section, which gives
// the byte order.
const (
	blockPacket   = 2
	blockSimple   = 3
	blockEnhanced = 6
	blockSection  = 0x0a0d0d0a
)

// blocks passes on a file in the format pcapng, and refuses a block with an excessive length.
// gopacket's reader believes every length, and would reserve that much memory.
type blocks struct {
	in   *bufio.Reader
	left int // of the present block
	big  bool
	// fromPacket is the length of the present block without what precedes its packet.
	fromPacket int
}

func (b *blocks) Read(to []byte) (int, error) {
	if b.left == 0 {
		if err := b.next(); err != nil {
			return 0, err
		}
	}
	n, err := b.in.Read(to[:min(len(to), b.left)])
	b.left -= n
	return n, err
}

func (b *blocks) next() error {
	head, _ := b.in.Peek(28) // where the file ends, reading says so
	if len(head) < 12 {
		b.left = max(1, len(head)) // the end of the file, or of a capture that was cut off
		return nil
	}
	if binary.BigEndian.Uint32(head) == blockSection {
		b.big = head[8] == 0x1a
	}
	number := func(at int) uint64 {
		switch {
		case at+4 > len(head):
			return 0
		case b.big:
			return uint64(binary.BigEndian.Uint32(head[at:]))
		}
		return uint64(binary.LittleEndian.Uint32(head[at:]))
	}
	length, packet := number(4), uint64(0)
	switch number(0) {
	case blockPacket, blockEnhanced:
		packet, b.fromPacket = number(20), int(length)-28
	case blockSimple:
		packet, b.fromPacket = number(8), int(length)-12
	}
	if length < 12 || max(length, packet) > maxPacket {
		return fmt.Errorf("a block says that it has %d bytes, and its packet %d: the file is damaged", length, packet)
	}
	b.left = int(length)
	return nil
}
