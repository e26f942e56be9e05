package differ

import (
	"bytes"
	"encoding/binary"
	"errors"
	"hash/crc32"
	"math/rand/v2"
	"testing"

	"pgregory.net/rapid"

	"colod/internal/test/must"
)

// sparseMemory is a secondary's memory in which all but some pages are zeros. It counts what is
// read.
type sparseMemory struct {
	size   int64
	pages  map[int64]*[pageSize]byte
	pieces int
	broken bool
}

func (m *sparseMemory) Size() int64 { return m.size }

func (m *sparseMemory) Gather(dst []byte, offsets []int64) error {
	if m.broken {
		return errors.New("no such process")
	}
	clear(dst)
	each := len(dst) / len(offsets)
	for i, offset := range offsets {
		if offset < 0 || offset+int64(each) > m.size {
			panic("read outside the memory")
		}
		if page := m.pages[offset/pageSize]; page != nil {
			copy(dst[i*each:][:each], page[offset%pageSize:])
		}
	}
	m.pieces += len(offsets)
	return nil
}

// copyOf has the VM's page n at place(n), unless that is negative.
func copyOf(g *vm, size int64, place func(n int) int) *sparseMemory {
	m := &sparseMemory{size: size, pages: map[int64]*[pageSize]byte{}}
	for n, page := range g.pages {
		if at := place(n); at >= 0 {
			m.pages[int64(at)] = &page
		}
	}
	return m
}

type fataler interface{ Fatalf(string, ...any) }

// roundPair is both ends of a stream with rounds.
type roundPair struct {
	encoder *Encoder
	decoder *Decoder
	offerer *Offerer
	finder  *Finder
	// afterAnswer, if set, runs between the answer and the rest of a round.
	afterAnswer func()

	wire, found int
	got         []byte
}

func newRoundPair(pages int, m Gatherer, primary, secondary DigestKey) *roundPair {
	d, _ := NewDecoder(Header(pages))
	e := NewEncoder(pages)
	return &roundPair{encoder: e, decoder: d, offerer: NewOfferer(e, "pc.ram", primary), finder: NewFinder(d, m, secondary)}
}

func (p *roundPair) close() {
	p.encoder.Close()
	p.decoder.Close()
	p.offerer.Close()
	p.finder.Close()
}

func (p *roundPair) receive(t fataler, block []byte) (answer []byte) {
	if len(block) == 0 {
		return nil
	}
	p.wire += len(block)
	head, body := block[:BlockHead], block[BlockHead:]
	n, _, err := Body(head)
	switch {
	case err != nil || n != len(body):
		t.Fatalf("a body of %d bytes has the length %d: %v", len(body), n, err)
	case IsOffers(head):
		answer, err = p.finder.TakeOffers(head, body)
	default:
		p.got, err = decode(p.decoder, p.got, head, body)
	}
	if err != nil {
		t.Fatalf("%v", err)
	}
	return answer
}

// send carries a stream in pieces of the given lengths, in rounds wherever they are possible.
func (p *roundPair) send(t fataler, stream []byte, pieces ...int) {
	p.got, p.wire, p.found = p.got[:0], 0, 0
	rest, i := stream, 0
	next := func(most int) []byte {
		i++
		b := rest[:min(len(rest), most, pieces[i%len(pieces)])]
		rest = rest[len(b):]
		return b
	}
	for len(rest) > 0 {
		if !p.offerer.InMemory() {
			p.receive(t, p.encoder.Encode(nil, next(64)))
			continue
		}
		p.offerer.Begin()
		for room := p.offerer.Room(); len(room) > 0 && len(rest) > 0; room = p.offerer.Room() {
			p.receive(t, p.offerer.Hold(nil, copy(room, next(len(room)))))
		}
		if block, offered := p.offerer.Ask(nil); offered > 0 {
			found, err := p.offerer.TakeAnswer(p.receive(t, block))
			if err != nil {
				t.Fatalf("%v", err)
			}
			p.found += found
		}
		if p.afterAnswer != nil {
			p.afterAnswer()
		}
		for block := p.offerer.Next(nil); len(block) > 0; block = p.offerer.Next(nil) {
			p.receive(t, block)
		}
	}
	if !bytes.Equal(p.got, stream) {
		t.Fatalf("%d bytes were sent, and %d other ones arrived", len(stream), len(p.got))
	}
}

// TestEqualPagesStayOffTheWire: the secondary's pages are found where VMs with one and with several
// processors put them. The first page of a checkpoint is under way before the round begins.
func TestEqualPagesStayOffTheWire(t *testing.T) {
	const pages = 2000
	shuffled := rand.New(rand.NewPCG(1, 1)).Perm(pages)
	for _, c := range []struct {
		name  string
		place func(n int) int
		found int
	}{
		{"same addresses", func(n int) int { return n }, pages - 1},
		{"shuffled", func(n int) int { return shuffled[n] }, pages - 2},
		{"moved by half", func(n int) int { return n + pages/2 }, pages - 1},
		{"next to them", func(n int) int { return n + pages }, pages - 1},
		{"every second one", func(n int) int { return n * (n%2*2 - 1) }, pages / 2},
		{"none", func(int) int { return -1 }, 0},
	} {
		t.Run(c.name, func(t *testing.T) {
			g := newVM(1, pages)
			g.checkpoint(0, pagesTo(pages)...)
			p := newRoundPair(64, copyOf(g, 64<<30, c.place), DigestKey{1}, DigestKey{1})
			defer p.close()
			p.send(t, g.out, 100_000)
			if most := (pages-c.found)*pageSize + pages*48; p.found < c.found || p.wire > most {
				t.Errorf("%d pages were found and %d bytes sent, want %d and at most %d", p.found, p.wire, c.found, most)
			}
		})
	}
}

// TestSearchFollowsTheCheckpoint: what the secondary reads in the pause does not depend on its
// size.
func TestSearchFollowsTheCheckpoint(t *testing.T) {
	const pages = 1000
	for _, size := range []int64{64 << 20, 1 << 40} {
		g := newVM(2, pages)
		g.checkpoint(0, pagesTo(pages)...)
		m := copyOf(g, size, func(int) int { return -1 })
		p := newRoundPair(64, m, DigestKey{}, DigestKey{})
		p.send(t, g.out, 100_000)
		p.close()
		if m.pieces > 7*pages {
			t.Errorf("%d pieces of a guest of %d MiB were read for %d pages", m.pieces, size>>20, pages)
		}
	}
}

// TestWrongGuessesCostBytes: pages that only look like the primary's are not taken.
func TestWrongGuessesCostBytes(t *testing.T) {
	const pages = 300
	same := func(n int) int { return n }
	for name, spoil := range map[string]func(m *sparseMemory, key *DigestKey){
		"one other bit": func(m *sparseMemory, _ *DigestKey) {
			for n, page := range m.pages {
				page[n] ^= 1
			}
		},
		"another key":       func(_ *sparseMemory, key *DigestKey) { key[0]++ },
		"unreadable memory": func(m *sparseMemory, _ *DigestKey) { m.broken = true },
		"a smaller memory":  func(m *sparseMemory, _ *DigestKey) { m.size = pageSize },
	} {
		g := newVM(3, pages)
		g.checkpoint(0, pagesTo(pages)...)
		m, key := copyOf(g, 1<<30, same), DigestKey{}
		spoil(m, &key)
		p := newRoundPair(64, m, DigestKey{}, key)
		if p.send(t, g.out, 5000); p.found != 0 {
			t.Errorf("%s: %d pages were found", name, p.found)
		}
		p.close()
	}
}

// TestFoundPagesAreCopies: a page that changes after the answer still arrives as it was offered.
func TestFoundPagesAreCopies(t *testing.T) {
	g := newVM(4, 100)
	g.checkpoint(0, pagesTo(100)...)
	m := copyOf(g, 1<<30, func(n int) int { return n })
	p := newRoundPair(64, m, DigestKey{}, DigestKey{})
	defer p.close()
	p.afterAnswer = func() { clear(m.pages) }
	if p.send(t, g.out, 5000); p.found != 99 {
		t.Errorf("%d pages were found", p.found)
	}
}

// TestSmallChangesAreNotOffered: differences are smaller than a miss, and need no round trip.
func TestSmallChangesAreNotOffered(t *testing.T) {
	g := newVM(5, 200)
	m := &sparseMemory{size: 1 << 30}
	p := newRoundPair(200, m, DigestKey{}, DigestKey{})
	defer p.close()
	g.checkpoint(0, pagesTo(200)...)
	p.send(t, g.out, 5000)
	g.out, m.pieces = nil, 0
	g.checkpoint(2, pagesTo(200)...)
	if p.send(t, g.out, 5000); m.pieces != 0 || p.wire > 200*64 {
		t.Errorf("%d pieces were read and %d bytes sent", m.pieces, p.wire)
	}
}

// TestLargeCheckpointTakesSeveralRounds: more than MaxOffers pages.
func TestLargeCheckpointTakesSeveralRounds(t *testing.T) {
	const pages = MaxOffers + 500
	g := newVM(6, pages)
	g.checkpoint(0, pagesTo(pages)...)
	p := newRoundPair(64, copyOf(g, 1<<30, func(n int) int { return n }), DigestKey{}, DigestKey{})
	defer p.close()
	if p.send(t, g.out, 1<<20); p.found < pages-2 {
		t.Errorf("%d of %d pages were found", p.found, pages)
	}
}

// TestAnyStreamArrivesInRounds: whatever the secondary has, and however the stream is cut or
// damaged.
func TestAnyStreamArrivesInRounds(t *testing.T) {
	rapid.Check(t, func(t *rapid.T) {
		const pages = 80
		g := newVM(rapid.Uint64().Draw(t, "seed"), pages)
		m := &sparseMemory{size: 2 * pages * pageSize}
		p := newRoundPair(rapid.IntRange(1, 2*pages).Draw(t, "store"), m, DigestKey{}, DigestKey{})
		defer p.close()
		for range rapid.IntRange(1, 3).Draw(t, "checkpoints") {
			g.checkpoint(rapid.SampledFrom([]int{0, 3, 3000}).Draw(t, "change"), g.rng.Perm(pages)[:rapid.IntRange(0, pages).Draw(t, "pages")]...)
			m.pages = copyOf(g, m.size, func(n int) int { return []int{-1, n, n, g.rng.IntN(2 * pages)}[g.rng.IntN(4)] }).pages
			for range rapid.IntRange(0, 2).Draw(t, "damage") {
				g.out[g.rng.IntN(len(g.out))]++
			}
			p.send(t, g.out, rapid.SliceOfN(rapid.IntRange(1, 20_000), 1, 4).Draw(t, "pieces")...)
			g.out = nil
		}
	})
}

// FuzzOffers: no offers and no references make the secondary's side crash, or read outside the VM's
// memory.
func FuzzOffers(f *testing.F) {
	f.Add(append([]byte{2}, make([]byte, 4+digestSize)...), []byte{0, 0}, uint32(firstOfRound|lastOfRound))
	f.Add([]byte{}, []byte{}, uint32(interim|1<<firstShift))
	f.Fuzz(func(t *testing.T, list, commands []byte, flags uint32) {
		p := newRoundPair(4, &sparseMemory{size: 100 * pageSize}, DigestKey{}, DigestKey{})
		defer p.close()
		head := make([]byte, BlockHead)
		binary.BigEndian.PutUint32(head[4:], flags)
		binary.BigEndian.PutUint32(head[8:], crc32.Checksum(list, castagnoli))
		if _, err := p.finder.TakeOffers(head, list); err != nil && !errors.Is(err, ErrCorrupt) {
			t.Error(err)
		}
		binary.BigEndian.PutUint32(head[4:], pageSize)
		if _, err := decode(p.decoder, nil, head, commands); err != nil && !errors.Is(err, ErrCorrupt) {
			t.Error(err)
		}
	})
}

// BenchmarkDigest is the work that each side does for each new page.
func BenchmarkDigest(b *testing.B) {
	d, page := newDigester(DigestKey{}), make([]byte, pageSize)
	b.SetBytes(pageSize)
	b.ReportAllocs()
	for b.Loop() {
		d.digestPage(page)
	}
}

// TestReferenceWithoutFinder: a Decoder that takes no offers refuses references.
func TestReferenceWithoutFinder(t *testing.T) {
	d, err := NewDecoder(Header(1))
	must.OK(t, err)
	head := make([]byte, BlockHead)
	binary.BigEndian.PutUint32(head[4:], pageSize)
	if _, err := decode(d, nil, head, []byte{0, 0}); !errors.Is(err, ErrCorrupt) {
		t.Error(err)
	}
}
