// Package differ has the released names of the coder for a stream of guest memory.
//
// Deprecated: Use package relay. The coder is a part of it, and its format changes with it.
package differ

import (
	"io"

	"colod/internal/checkpoint/differ"
)

// The limits and lengths of the format.
const (
	BlockHead = differ.BlockHead
	HeaderLen = differ.HeaderLen
	MaxOffers = differ.MaxOffers
	MaxPages  = differ.MaxPages
	MaxRaw    = differ.MaxRaw
)

var (
	// Magic begins a coded stream.
	Magic = differ.Magic
	// ErrCorrupt says that a coded stream cannot be what an Encoder made.
	ErrCorrupt = differ.ErrCorrupt
)

type (
	// Encoder makes blocks of a stream.
	Encoder = differ.Encoder
	// Decoder makes a stream of blocks again.
	Decoder = differ.Decoder
	// Offerer is the primary's side of rounds of digests.
	Offerer = differ.Offerer
	// Finder is the secondary's side of them.
	Finder = differ.Finder
	// Gatherer reads the secondary's main memory.
	Gatherer = differ.Gatherer
	// Memory is a block of the primary's memory.
	Memory = differ.Memory
	// DigestKey is a secret of the two hosts.
	DigestKey = differ.DigestKey
)

// NewEncoder returns an Encoder whose store has at most so many pages.
func NewEncoder(pages int) *Encoder { return differ.NewEncoder(pages) }

// NewDecoder returns the Decoder of a stream that begins with head.
func NewDecoder(head []byte) (*Decoder, error) { return differ.NewDecoder(head) }

// NewOfferer returns an Offerer for the block of memory that QEMU's stream calls name.
func NewOfferer(e *Encoder, name string, key DigestKey) *Offerer {
	return differ.NewOfferer(e, name, key)
}

// NewFinder returns a Finder, and lets the Decoder resolve references to the pages that it finds.
func NewFinder(d *Decoder, memory Gatherer, key DigestKey) *Finder {
	return differ.NewFinder(d, memory, key)
}

// NewMemory returns a Memory for Encoder.Ahead, which sends nothing.
func NewMemory(string, io.ReaderAt) *Memory { return new(Memory) }

// Header is how a stream with a store of so many pages begins.
func Header(pages int) []byte { return differ.Header(pages) }

// AsIs writes the head of a block of n bytes that follow as they are.
func AsIs(head []byte, n int) { differ.AsIs(head, n) }

// Body returns the length of the body behind a block's head, and whether it is not coded.
func Body(head []byte) (n int, plain bool, err error) { return differ.Body(head) }

// AppendEarly appends the block that announces the early checkpoint n.
func AppendEarly(dst []byte, n uint64) []byte { return differ.AppendEarly(dst, n) }

// ReadEarly returns the number in the body of such a block.
func ReadEarly(body []byte) (uint64, error) { return differ.ReadEarly(body) }

// AppendMark appends a block that asks the other side to confirm that it has come so far.
func AppendMark(dst []byte) []byte { return differ.AppendMark(dst) }

// IsAhead reports whether a block's head is that of pages that are sent ahead.
func IsAhead(head []byte) bool { return differ.IsAhead(head) }

// IsEarly reports whether a block's head is one of AppendEarly.
func IsEarly(head []byte) bool { return differ.IsEarly(head) }

// IsMark reports whether the head of a block of offers is one of AppendMark.
func IsMark(head []byte) bool { return differ.IsMark(head) }

// IsOffers reports whether a block's head is that of a block of offers.
func IsOffers(head []byte) bool { return differ.IsOffers(head) }
