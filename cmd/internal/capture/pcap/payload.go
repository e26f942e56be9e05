package pcap

import (
	"errors"
	"fmt"
	"hash/crc64"
	"io"
	"sort"
)

// payload is what one end of a connection has sent. Most of its bytes stay in the capture, and are
// read again when their connection is compared.
type payload struct {
	size    int
	extents []extent
	// kept holds the bytes that cannot be read again: all those of a pipe or of a compressed
	// capture, and those of packets that were put in order.
	kept []byte
	// sum is the checksum of all bytes, and headSum that of the first headSize.
	sum, headSum uint64
}

// headSize is how many bytes make the beginning of a request; see likeBegin.
const headSize = 16

// extent is a part of a payload. It ends where the next one begins.
type extent struct {
	at     int   // its place in the payload
	packet int   // the number of the packet that brought it, as Wireshark counts
	offset int64 // its place in the capture, or inMemory
}

// inMemory is the offset of bytes that cannot be read again.
const inMemory = -1

var sumTable = crc64.MakeTable(crc64.ECMA)

// add appends data, which the capture has at offset.
func (p *payload) add(data []byte, packet int, offset int64) {
	p.extents = append(p.extents, extent{p.size, packet, offset})
	if offset == inMemory {
		p.kept = append(p.kept, data...)
	}
	if p.size < headSize {
		p.headSum = crc64.Update(p.headSum, sumTable, data[:min(len(data), headSize-p.size)])
	}
	p.sum = crc64.Update(p.sum, sumTable, data)
	p.size += len(data)
}

// packet is the number of the packet that brought the byte at.
func (p *payload) packet(at int) int {
	n := sort.Search(len(p.extents), func(i int) bool { return p.extents[i].at > at })
	if n == 0 {
		return 0
	}
	return p.extents[n-1].packet
}

// errChanged says that a capture was overwritten, as tcpdump -W does with its oldest file.
var errChanged = errors.New("the file has changed during the comparison: stop tcpdump first, or compare a copy")

// load returns all bytes of the payload.
func (p *payload) load(from io.ReaderAt) ([]byte, error) {
	if len(p.kept) == p.size {
		return p.kept, nil
	}
	data, kept := make([]byte, p.size), p.kept
	for i, e := range p.extents {
		part := data[e.at:]
		if i+1 < len(p.extents) {
			part = data[e.at:p.extents[i+1].at]
		}
		if e.offset == inMemory {
			kept = kept[copy(part, kept):]
		} else if _, err := from.ReadAt(part, e.offset); errors.Is(err, io.EOF) {
			return nil, errChanged
		} else if err != nil {
			return nil, err
		}
	}
	if crc64.Checksum(data, sumTable) != p.sum {
		return nil, errChanged
	}
	return data, nil
}

// contents are the bytes that the client and the server of a connection have sent.
type contents [2][]byte

// load returns the contents of c, a connection of f.
func (f *File) load(c *Conn) (sent contents, err error) {
	for who := range sent {
		if sent[who], err = c.sides[who].load(f.in); err != nil {
			return contents{}, fmt.Errorf("%s: %w", f.Name, err)
		}
	}
	return sent, nil
}

// isInMemory reports whether more than an eighth of the capture's payload is kept in memory.
func (f *File) isInMemory() bool {
	kept, size := 0, 0
	for _, c := range f.Conns {
		for who := range c.sides {
			kept += len(c.sides[who].kept)
			size += c.sides[who].size
		}
	}
	return kept > size/8
}
