package differ

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"math/bits"

	"github.com/klauspost/compress/s2"
)

// This file has the format of a coded stream, with its Encoder and Decoder. Both keep the same
// store (store.go), which holds pages of the VM as they were last sent. An offer is the digest of a
// page that the secondary may already have, and a Finder looks for such pages (offer.go, find.go).
//
// klauspost/compress is used because it compresses gigabytes per second, and skips what cannot be
// compressed.

// Magic begins a coded stream. QEMU's own stream begins with another byte. Magic is followed by the
// number of pages of the store, 32 bits.
var Magic = []byte("\xc0colodD2")

// HeaderLen is the length of what a stream begins with.
const HeaderLen = 12

// A block is the length of its body, the number of bytes that it stands for, and their CRC-32C, 32
// bits each in network order, and the body: commands. A command is a varint whose lower two bits
// are its kind, and the others a number n.
//
// In a block of bytes as they are, the length has its highest bit set, the other two numbers are 0,
// and the body is the bytes. The stores do not change, so that neither side has to look at them.
// With the second highest bit set, the body is compressed (S2). The third highest bit is unused,
// and the fourth marks a block of offers.
const (
	BlockHead = 12
	// MaxRaw is the most that a block stands for, and maxBody the most that its body needs.
	MaxRaw  = 1 << 20
	maxBody = 2 * MaxRaw
	asIs    = 1 << 31
	packed  = 1 << 30
	// leastPacked is the least body that is worth compressing.
	leastPacked = 2 << 10

	cmdPlain = 0 // n bytes follow; if n is 0, a varint follows: the number of an offer whose page was found
	cmdPage  = 1 // what follows is like page n of the store, from its first byte on
	cmdSame  = 2 // n bytes are those of that page; if n is 0, the store is empty from now on, except for that page
	cmdFresh = 3 // n bytes follow, which replace those of that page

	// MaxPages bounds a store: 4 GiB.
	MaxPages = 1 << 20
)

// ErrCorrupt says that a coded stream cannot be what an Encoder made.
var ErrCorrupt = errors.New("the coded state is damaged")

func corruptf(format string, args ...any) error {
	return fmt.Errorf("%w: %s", ErrCorrupt, fmt.Sprintf(format, args...))
}

var castagnoli = crc32.MakeTable(crc32.Castagnoli)

// Header returns the beginning of a stream whose store has the given number of pages.
func Header(pages int) []byte {
	return binary.BigEndian.AppendUint32(bytes.Clone(Magic), uint32(pages))
}

// Encoder makes blocks of a stream.
type Encoder struct {
	p     parser
	dir   directory
	most  int // the most pages that the store may ever have
	pages store
	page  *[pageSize]byte // the page under way
	off   int
	fresh bool
	lost  bool // the page under way was passed in part: its rest is sent as it is, too
	empty bool // the other side has to be told that the store is empty
	small []byte
	held  [pageSize]byte // the page under way, when the store it was in is released
}

// NewEncoder returns an Encoder whose store has at most the given number of pages.
func NewEncoder(pages int) *Encoder {
	pages = max(1, min(pages, MaxPages))
	return &Encoder{dir: newDirectory(pages), most: pages}
}

// Bound sets how many pages the store may have from now on, at most those of [NewEncoder]. A lower
// bound than before empties the store on both sides, which gives its memory back.
func (e *Encoder) Bound(pages int) {
	pages = max(1, min(pages, e.most))
	if pages >= e.dir.max {
		e.dir.max = pages
		return
	}
	if e.page != nil { // else nothing was sent
		e.held, e.empty = *e.page, true
		e.page = &e.held
	}
	e.dir = newDirectory(pages)
	e.pages.release()
}

// Close gives the store's memory back. The Encoder must not be used any more.
func (e *Encoder) Close() { e.pages.release() }

// AsIs writes the head of a block of n bytes, at most MaxRaw, that follow as they are. The Encoder
// has to be told of them: see Follow and Lose.
func AsIs(head []byte, n int) {
	clear(head[:BlockHead])
	binary.BigEndian.PutUint32(head, asIs|uint32(n))
}

// Follow tells the Encoder of bytes that were sent as they are. The Encoder can continue at any
// place after them.
func (e *Encoder) Follow(b []byte) {
	for len(b) > 0 {
		plain, page := e.p.next(b)
		b = b[plain+page:]
	}
	e.lost = true
}

// Lose tells the Encoder that it has not seen what was sent. It knows pages again from the next
// section of memory on.
func (e *Encoder) Lose() {
	e.p.at, e.p.hi, e.p.lo = outside, 0, 0
	e.lost = true
}

// Encode appends the block of b, at most MaxRaw bytes, to dst.
func (e *Encoder) Encode(dst, b []byte) []byte { return e.encode(dst, b, nil) }

// encode is Encode where the other side has some of the pages. They do not enter the stores.
func (e *Encoder) encode(dst, b []byte, found []reference) []byte {
	head := len(dst)
	dst = append(dst, make([]byte, BlockHead)...)
	raw := b
	if e.empty && len(b) > 0 {
		dst, e.empty = command(dst, cmdSame, 0), false
	}
	for len(b) > 0 {
		began := e.p.at != inPage || e.p.left == pageSize
		plain, page := e.p.next(b)
		if plain > 0 {
			dst = append(command(dst, cmdPlain, plain), b[:plain]...)
		}
		if page == pageSize && len(found) > 0 && found[0].offset == len(raw)-len(b)+plain {
			dst = binary.AppendUvarint(command(dst, cmdPlain, 0), uint64(found[0].offer))
			found = found[1:]
		} else if page > 0 {
			if began || plain > 0 {
				e.lost = false
				n, fresh := e.dir.find(key{e.p.block, e.p.addr})
				e.page, e.off, e.fresh = e.pages.page(n, e.most), 0, fresh
				dst = command(dst, cmdPage, n)
			}
			if e.lost {
				dst = append(command(dst, cmdPlain, page), b[plain:plain+page]...)
			} else {
				dst = e.differences(dst, b[plain:plain+page])
			}
		}
		b = b[plain+page:]
	}
	return e.finish(dst, head, len(raw), crc32.Checksum(raw, castagnoli))
}

// finish compresses the block that begins at dst[head:], and writes its head.
func (e *Encoder) finish(dst []byte, head int, raw int, sum uint32) []byte {
	be := binary.BigEndian
	dst, how := e.pack(dst, head+BlockHead)
	be.PutUint32(dst[head:], how|uint32(len(dst)-head-BlockHead))
	be.PutUint32(dst[head+4:], uint32(raw))
	be.PutUint32(dst[head+8:], sum)
	return dst
}

// pack compresses what dst holds from the offset from on, if that makes it smaller.
func (e *Encoder) pack(dst []byte, from int) (all []byte, how uint32) {
	body := dst[from:]
	if len(body) < leastPacked {
		return dst, 0
	}
	if most := s2.MaxEncodedLen(len(body)); cap(e.small) < most {
		e.small = make([]byte, most)
	}
	//lint:ignore SA1019 its successor writes another format, and the format of this stream is fixed
	small := s2.Encode(e.small[:cap(e.small)], body)
	if len(small) > len(body)-len(body)/16 {
		return dst, 0
	}
	return append(dst[:from], small...), packed
}

func command(dst []byte, kind, n int) []byte {
	return binary.AppendUvarint(dst, uint64(n)<<2|uint64(kind))
}

// differences appends the commands that turn the page under way, from its present offset on, into
// b.
func (e *Encoder) differences(dst, b []byte) []byte {
	old := e.page[e.off : e.off+len(b)]
	e.off += len(b)
	if e.fresh {
		copy(old, b)
		return append(command(dst, cmdFresh, len(b)), b...)
	}
	for len(b) > 0 {
		if n := equal(old, b); n > 0 {
			dst = command(dst, cmdSame, n)
			old, b = old[n:], b[n:]
		}
		if n := unequal(old, b); n > 0 {
			dst = append(command(dst, cmdFresh, n), b[:n]...)
			copy(old, b[:n])
			old, b = old[n:], b[n:]
		}
	}
	return dst
}

// equal is the number of bytes at the beginning that a and b, which are equally long, have in
// common.
func equal(a, b []byte) int {
	n := 0
	for len(b)-n >= 256 && bytes.Equal(a[n:n+256], b[n:n+256]) {
		n += 256
	}
	for len(b)-n >= 8 {
		if x := binary.LittleEndian.Uint64(a[n:]) ^ binary.LittleEndian.Uint64(b[n:]); x != 0 {
			return n + bits.TrailingZeros64(x)/8
		}
		n += 8
	}
	for n < len(b) && a[n] == b[n] {
		n++
	}
	return n
}

// unequal is the number of bytes at the beginning, at least one, that are sent before it is worth
// looking for equal bytes again: up to the first two words in a row that are equal.
func unequal(a, b []byte) int {
	last := false // the word before was equal
	for n := 0; len(b)-n >= 8; n += 8 {
		same := binary.LittleEndian.Uint64(a[n:]) == binary.LittleEndian.Uint64(b[n:])
		if same && last {
			return n - 8
		}
		last = same
	}
	return len(b)
}

// Decoder turns blocks back into the stream.
type Decoder struct {
	pages store
	max   int
	page  *[pageSize]byte
	off   int
	large []byte
	held  [pageSize]byte // the page under way, when the store it was in is released

	finder *Finder // nil: no reference is valid
}

// NewDecoder returns the Decoder of a stream that begins with head, which has HeaderLen bytes.
func NewDecoder(head []byte) (*Decoder, error) {
	if len(head) != HeaderLen || !bytes.HasPrefix(head, Magic) {
		return nil, fmt.Errorf("%w: it begins with %q", ErrCorrupt, head)
	}
	n := binary.BigEndian.Uint32(head[len(Magic):])
	if n == 0 || n > MaxPages {
		return nil, fmt.Errorf("%w: a store of %d pages", ErrCorrupt, n)
	}
	return &Decoder{max: int(n)}, nil
}

// Close gives the store's memory back. The Decoder must not be used any more.
func (d *Decoder) Close() { d.pages.release() }

// Body is the length of the body behind a block's head. plain says that the body is what the block
// stands for, and must not be passed to Expand.
func Body(head []byte) (n int, plain bool, err error) {
	long := binary.BigEndian.Uint32(head)
	most := uint32(maxBody)
	if plain = long&asIs != 0; plain {
		long, most = long&^asIs, MaxRaw
	} else {
		long &^= packed | offers
	}
	if long > most {
		return 0, false, fmt.Errorf("%w: a block of %d bytes", ErrCorrupt, long)
	}
	return int(long), plain, nil
}

// unpack returns a compressed body as it was.
func (d *Decoder) unpack(body []byte) ([]byte, error) {
	n, err := s2.DecodedLen(body)
	if err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	if n > maxBody {
		return nil, fmt.Errorf("%w: a compressed block of %d bytes", ErrCorrupt, n)
	}
	if cap(d.large) < n {
		d.large = make([]byte, n)
	}
	if body, err = s2.Decode(d.large[:cap(d.large)], body); err != nil {
		return nil, fmt.Errorf("%w: %w", ErrCorrupt, err)
	}
	return body, nil
}

// Expand and Verify decode a block in two steps, which may run on two cores. Expand puts the
// block's head and its unchecked bytes into buffer.
func Expand(d *Decoder, buffer, head, body []byte) ([]byte, error) {
	return d.expand(append(buffer[:0], head...), head, body)
}

// Verify returns the bytes in a result of Expand if their checksum is right. It also takes a block
// of bytes as they are, which has no checksum.
func Verify(expanded []byte) ([]byte, error) {
	head, raw := expanded[:BlockHead], expanded[BlockHead:]
	if binary.BigEndian.Uint32(head)&asIs != 0 {
		return raw, nil
	}
	if crc32.Checksum(raw, castagnoli) != binary.BigEndian.Uint32(head[8:]) {
		return nil, fmt.Errorf("%w: the sum is another one", ErrCorrupt)
	}
	return raw, nil
}

func (d *Decoder) expand(dst, head, body []byte) ([]byte, error) {
	be := binary.BigEndian
	want, from := int(be.Uint32(head[4:])), len(dst)
	if want > MaxRaw {
		return dst, fmt.Errorf("%w: a block for %d bytes", ErrCorrupt, want)
	}
	if be.Uint32(head)&packed != 0 {
		var err error
		if body, err = d.unpack(body); err != nil {
			return dst, err
		}
	}
	for len(body) > 0 {
		v, k := binary.Uvarint(body)
		if k <= 0 {
			return dst, fmt.Errorf("%w: a command is cut", ErrCorrupt)
		}
		body = body[k:]
		kind, n := v&3, v>>2
		if kind == cmdPage {
			if n >= uint64(d.max) {
				return dst, fmt.Errorf("%w: page %d of %d", ErrCorrupt, n, d.max)
			}
			d.page, d.off = d.pages.page(int(n), d.max), 0
			continue
		}
		if kind == cmdPlain && n == 0 {
			offer, k := binary.Uvarint(body)
			page := d.finder.foundPage(offer)
			if k <= 0 || page == nil || pageSize > want-(len(dst)-from) {
				return dst, corruptf("a reference to offer %d, which was not found", offer)
			}
			dst, body = append(dst, page[:]...), body[k:]
			continue
		}
		if n > uint64(want-(len(dst)-from)) || kind != cmdSame && n > uint64(len(body)) {
			return dst, fmt.Errorf("%w: %d bytes too many", ErrCorrupt, n)
		}
		if kind != cmdPlain && (d.page == nil || n > uint64(pageSize-d.off)) {
			return dst, fmt.Errorf("%w: %d bytes behind the end of a page", ErrCorrupt, n)
		}
		switch kind {
		case cmdPlain:
			dst = append(dst, body[:n]...)
			body = body[n:]
		case cmdSame:
			if n == 0 {
				d.held = *d.page
				d.page = &d.held
				d.pages.release()
			}
			dst = append(dst, d.page[d.off:d.off+int(n)]...)
			d.off += int(n)
		case cmdFresh:
			copy(d.page[d.off:], body[:n])
			dst = append(dst, body[:n]...)
			d.off += int(n)
			body = body[n:]
		}
	}
	if len(dst)-from != want {
		return dst, corruptf("%d bytes in a block for %d", len(dst)-from, want)
	}
	return dst, nil
}
