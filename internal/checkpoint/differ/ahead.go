package differ

import (
	"bytes"
	"encoding/binary"
	"hash/crc32"
	"io"
)

// Pages that change between two checkpoints can be sent ahead, while the guest runs: a block of them stands for nothing in the stream, and
// brings both stores up to date. The checkpoint then needs only what has changed since. Whatever is read of a page while the guest writes it
// is good enough: both stores hold the same, and the stream says how the page differs.

const (
	// ahead, in a block's length, says that the block stands for nothing in the stream.
	ahead = 1 << 29
	// patience is how many looks in a row find a page unchanged before nobody looks at it until it is in a checkpoint again.
	patience = 12
	// rowPages is how many pages are read at once.
	rowPages = 16
	// aheadMost ends a block of pages sent ahead, in bytes: what comes next on the wire must not wait for long.
	aheadMost = 96 << 10
)

// IsAhead says, of a block's head, that what the block decodes to is no part of the stream.
func IsAhead(head []byte) bool { return binary.BigEndian.Uint32(head)&(asIs|ahead) == ahead }

// Memory is a block of the guest's memory.
type Memory struct {
	from  io.ReaderAt
	block uint64
}

// NewMemory is the memory that QEMU's stream calls name.
func NewMemory(name string, from io.ReaderAt) *Memory { return &Memory{from, hash([]byte(name))} }

// watched are the pages that are looked at between checkpoints: those that checkpoints brought.
type watched struct {
	places []int32 // in the store
	quiet  []uint8 // by place: 0 for a page that is not in the list, else looks in a row that found it unchanged, and 1
	next   int     // in places; those of this round before it that stay are moved to the beginning
	stay   int
	buf    []byte
}

// Watch has the pages looked at that checkpoints bring from now on.
func (e *Encoder) Watch() {
	if e.watched.quiet == nil {
		e.watched = watched{quiet: make([]uint8, e.most), buf: make([]byte, rowPages*pageSize)}
	}
}

// Watching reports whether there is a page to look at.
func (e *Encoder) Watching() bool { return len(e.watched.places) > 0 }

// add has a page looked at.
func (w *watched) add(place int) {
	if w.quiet == nil {
		return
	}
	if w.quiet[place] == 0 {
		w.places = append(w.places, int32(place))
	}
	w.quiet[place] = 1
}

// done is told of the next page whether it has changed.
func (w *watched) done(changed bool) {
	at := w.places[w.next]
	w.next++
	switch {
	case changed:
		w.quiet[at] = 1
	case w.quiet[at] > patience:
		w.quiet[at] = 0
		return
	default:
		w.quiet[at]++
	}
	w.places[w.stay] = at
	w.stay++
}

// Ahead looks at the next of the pages that checkpoints brought, at so many, and appends a block of those that have changed since they were
// sent, if there are any. The stream must stand between two checkpoints. looked is 0 at the end of a round, and where there is nothing to do.
func (e *Encoder) Ahead(dst []byte, m *Memory, pages int) (block []byte, looked int) {
	w := &e.watched
	if e.p.at != outside || e.empty {
		return dst, 0
	}
	if w.next == len(w.places) {
		w.places, w.next, w.stay = w.places[:w.stay], 0, 0
		return dst, 0
	}
	head := len(dst)
	dst = append(dst, make([]byte, BlockHead)...)
	raw, sum := 0, uint32(0)
	for pages = min(pages, len(w.places)-w.next, MaxRaw/pageSize); looked < pages && len(dst)-head < aheadMost; {
		row := w.buf[:e.row(pages-looked)*pageSize]
		first := e.dir.keys[w.places[w.next]]
		known := first.block == m.block
		if known {
			_, err := m.from.ReadAt(row, int64(first.addr))
			known = err == nil
		}
		looked += len(row) / pageSize
		for ; len(row) > 0; row = row[pageSize:] {
			now, at := row[:pageSize], int(w.places[w.next])
			old := e.pages.page(at, e.most)
			changed := known && !bytes.Equal(now, old[:]) && (!e.leaveReplaced || !isReplaced(old, now))
			if w.done(changed); !changed {
				continue
			}
			e.page, e.off, e.fresh = old, 0, false
			dst = e.differences(command(dst, cmdPage, at), now)
			raw, sum = raw+pageSize, crc32.Update(sum, castagnoli, now)
		}
	}
	if raw == 0 {
		return dst[:head], looked
	}
	return e.finish(dst, head, ahead, raw, sum), looked
}

// row is how many of the next pages, at most so many, lie one behind the other in the guest's memory and can be read at once.
func (e *Encoder) row(most int) int {
	next := e.watched.places[e.watched.next:]
	first, n := e.dir.keys[next[0]], 1
	for n < min(most, rowPages) && e.dir.keys[next[n]] == (key{first.block, first.addr + uint64(n)*pageSize}) {
		n++
	}
	return n
}
