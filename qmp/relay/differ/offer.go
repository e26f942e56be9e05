package differ

import (
	"crypto/aes"
	"crypto/cipher"
	"encoding/binary"
	"hash/crc32"
	"unsafe"
)

// In lockstep both copies do the same work, so the secondary already has most of the pages that a
// large checkpoint brings. The two sides find them in a round:
//
//  1. The Offerer holds a part of the stream back, and sends a digest of each new page in it.
//  2. The Finder looks for pages with these digests in the secondary's memory, keeps copies of
//     them, and answers with one bit per page.
//  3. The Offerer encodes what it held back. A page that was found becomes a reference to its copy.
//
// The secondary's QEMU gets the same bytes as without a round. [Rounds] lets these steps overlap.
// A secondary that lags by several MiB lacks the pages, and a longer checkpoint.max_pause gives it
// more time.
//
// The body of a block of offers is a list. An entry is the distance in pages from the entry before
// (a signed varint), the page's fingerprint and its digest. The second number of the block's head
// holds the flags below, and the third is the CRC-32C of the body.
const (
	// offers, in a block's length, marks a block of offers.
	offers = 1 << 28

	firstOfRound = 1  // the offers before are void
	lastOfRound  = 2  // the answer is due
	mark         = 4  // no part of a round: see AppendMark
	early        = 8  // no part of a round either: see AppendEarly
	interim      = 16 // an interim answer is due: see Rounds
	// The flags from this bit on are the number of an offer. An interim answer begins with it. The
	// last answer has all offers, but the pages before this offer are sent already, and are not
	// searched for.
	firstShift = 16

	// MaxOffers is the most pages in a round: 32 MiB.
	MaxOffers = 8192
	// leastOffers is the fewest pages that are worth a round trip. They take 1 ms at 1 Gbit/s.
	leastOffers = 32
	// roundPiece is how much is read and encoded at a time.
	roundPiece = 256 << 10

	// A fingerprint is the CRC-32C of one cache line of a page. It only selects candidates.
	lineOffset = pageSize / 2
	lineSize   = 64

	digestSize = 16
)

// IsOffers reports whether a block's head is that of a block of offers, which is for the Finder.
func IsOffers(head []byte) bool { return binary.BigEndian.Uint32(head)&(asIs|offers) == offers }

// AppendMark appends an empty block that asks the other side to confirm that it has come so far.
func AppendMark(dst []byte) []byte {
	be := binary.BigEndian
	return be.AppendUint32(be.AppendUint32(be.AppendUint32(dst, offers), mark), 0)
}

// IsMark reports whether the head of a block of offers is that of a mark.
func IsMark(head []byte) bool { return binary.BigEndian.Uint32(head[4:]) == mark }

// DigestKey is a secret of the two hosts, different for each session.
type DigestKey [32]byte

type digest [digestSize]byte

// digester computes the GMAC of a page and encrypts it. Whoever chooses the contents of pages but
// does not know the key makes two digests collide with a probability below 2^-119 per pair of
// pages. The encryption keeps the key secret from somebody who reads digests on an unencrypted
// link.
type digester struct {
	mac   cipher.AEAD
	final cipher.Block
	nonce [12]byte
	tag   digest
}

func newDigester(key DigestKey) *digester {
	// These calls fail only for other sizes of keys and blocks.
	first, _ := aes.NewCipher(key[:16])
	final, _ := aes.NewCipher(key[16:])
	mac, _ := cipher.NewGCM(first)
	return &digester{mac: mac, final: final}
}

func (d *digester) digestPage(page []byte) digest {
	d.mac.Seal(d.tag[:0], d.nonce[:], nil, page)
	d.final.Encrypt(d.tag[:], d.tag[:])
	return d.tag
}

func fingerprintLine(line []byte) uint32 { return crc32.Checksum(line[:lineSize], castagnoli) }

// isReplaced reports whether most of a page differs from its older content, so that sending the
// differences would save little. It looks at sixteen words.
func isReplaced(old *[pageSize]byte, now []byte) bool {
	const words = 16
	differing := 0
	for at := 0; at < pageSize; at += pageSize/words + 8 {
		if binary.LittleEndian.Uint64(old[at:]) != binary.LittleEndian.Uint64(now[at:]) {
			differing++
		}
	}
	return differing > words/2
}

// reference is an offered page in the bytes that are held back.
type reference struct {
	offset int // of the page's first byte
	offer  int // its number in the round
	found  bool
}

// Offerer is the primary's side of rounds. It uses an Encoder, which nobody else may use from Begin
// until Next returns nothing.
type Offerer struct {
	encoder  *Encoder
	digester *digester
	block    uint64 // the VM's main memory, as the parser names it

	buffer  store
	held    []byte
	sent    int // bytes of held that are encoded
	parser  parser
	last    uint64 // page number of the newest offer
	begun   bool   // the other side knows of this round
	ended   uint64 // sections of memory before the round
	pages   []reference
	next    int         // the first of pages that is not encoded
	inBlock []reference // the pages of one block that were found
}

// NewOfferer returns an Offerer for the block of memory that QEMU's stream calls name.
func NewOfferer(e *Encoder, name string, key DigestKey) *Offerer {
	return &Offerer{encoder: e, digester: newDigester(key), block: hash([]byte(name))}
}

// Close frees the Offerer's memory.
func (o *Offerer) Close() { o.buffer.release() }

// InMemory reports whether the bytes that the Encoder has seen last are in a section of memory.
func (o *Offerer) InMemory() bool { return o.encoder.p.at != outside }

// Begin starts a round at the Encoder's position.
func (o *Offerer) Begin() {
	o.held = unsafe.Slice(&o.buffer.page(0, MaxOffers)[0], MaxOffers*pageSize)[:0]
	o.parser = o.encoder.p
	o.sent, o.last, o.begun, o.pages = 0, 0, false, o.pages[:0]
	o.next, o.ended = 0, o.parser.ended
}

// Room is where the caller puts the next bytes of the stream, before it calls Hold. It is empty
// when the round is complete: the section of memory has ended, or nothing more fits.
func (o *Offerer) Room() []byte {
	if o.parser.ended != o.ended {
		return nil
	}
	return o.held[len(o.held):min(cap(o.held), len(o.held)+roundPiece)]
}

// Hold takes n bytes that were put into Room. It appends a block of offers to dst, if they complete
// any new pages.
func (o *Offerer) Hold(dst []byte, n int) []byte {
	at := len(o.held)
	o.held = o.held[:at+n]
	head, before := len(dst), len(o.pages)
	dst = append(dst, make([]byte, BlockHead)...)
	for at < len(o.held) {
		plain, part := o.parser.next(o.held[at:])
		at += plain + part
		// The first page may have begun before the round.
		if part == 0 || o.parser.left > 0 || at < pageSize {
			continue
		}
		if page := o.held[at-pageSize : at]; o.isNew(page) {
			number := o.parser.addr / pageSize
			sum := o.digester.digestPage(page)
			dst = binary.AppendVarint(dst, int64(number-o.last))
			dst = binary.BigEndian.AppendUint32(dst, fingerprintLine(page[lineOffset:]))
			dst = append(dst, sum[:]...)
			o.last = number
			o.pages = append(o.pages, reference{offset: at - pageSize, offer: len(o.pages)})
		}
	}
	if len(o.pages) == before {
		return dst[:head]
	}
	return o.finishBlock(dst, head, 0)
}

// isNew reports whether the page that the parser has just passed would have to be sent whole.
func (o *Offerer) isNew(page []byte) bool {
	if o.parser.block != o.block {
		return false
	}
	e := o.encoder
	at, stored := e.dir.where[key{o.block, o.parser.addr}]
	return !stored || isReplaced(e.pages.page(int(at), e.most), page)
}

func (o *Offerer) finishBlock(dst []byte, head int, flags uint32) []byte {
	if !o.begun {
		o.begun, flags = true, flags|firstOfRound
	}
	body := dst[head+BlockHead:]
	binary.BigEndian.PutUint32(dst[head:], offers|uint32(len(body)))
	binary.BigEndian.PutUint32(dst[head+4:], flags)
	binary.BigEndian.PutUint32(dst[head+8:], crc32.Checksum(body, castagnoli))
	return dst
}

// Ask ends the offers, and returns how many there are. It appends the block that asks for the
// answer, which the caller passes to TakeAnswer. If the pages are too few for a round trip, it
// appends nothing and returns 0.
func (o *Offerer) Ask(dst []byte) (block []byte, offered int) {
	if len(o.pages) < leastOffers {
		o.pages, o.next = o.pages[:0], 0
		return dst, 0
	}
	return o.appendQuestion(dst, lastOfRound, o.next), len(o.pages)
}

// appendQuestion appends an empty block of offers that asks for an answer of the given kind.
func (o *Offerer) appendQuestion(dst []byte, kind uint32, first int) []byte {
	return o.finishBlock(append(dst, make([]byte, BlockHead)...), len(dst), kind|uint32(first)<<firstShift)
}

// TakeAnswer takes the Finder's answer, and returns how many pages the other side has.
func (o *Offerer) TakeAnswer(answer []byte) (found int, err error) { return markFound(o.pages, answer) }

func markFound(pages []reference, answer []byte) (found int, err error) {
	if len(answer) != (len(pages)+7)/8 {
		return 0, corruptf("an answer of %d bytes to %d offers", len(answer), len(pages))
	}
	for i := range pages {
		pages[i].found = answer[i/8]&(1<<(i%8)) != 0
	}
	return countFound(pages), nil
}

func countFound(pages []reference) (n int) {
	for _, page := range pages {
		if page.found {
			n++
		}
	}
	return n
}

// Next appends the next block of what was held back to dst. It appends nothing at the round's end.
func (o *Offerer) Next(dst []byte) []byte {
	if o.sent == len(o.held) {
		return dst
	}
	return o.encodeHeld(dst, len(o.held))
}

// encodeHeld appends a block of the held bytes before limit, which is not inside an offered page.
func (o *Offerer) encodeHeld(dst []byte, limit int) []byte {
	end := min(o.sent+roundPiece, limit)
	for o.inBlock = o.inBlock[:0]; o.next < len(o.pages) && o.pages[o.next].offset < end; o.next++ {
		if page := o.pages[o.next]; page.found {
			end = max(end, page.offset+pageSize) // a reference stands for a whole page
			page.offset -= o.sent
			o.inBlock = append(o.inBlock, page)
		}
	}
	dst = o.encoder.encode(dst, o.held[o.sent:end], o.inBlock)
	o.sent = end
	return dst
}
