package differ

import (
	"bytes"
	"encoding/binary"
	"math/rand/v2"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"
	"pgregory.net/rapid"

	"colod/internal/test/must"
)

// vm is a VM's memory and the stream that QEMU makes of it.
type vm struct {
	rng   *rand.Rand
	pages [][pageSize]byte
	out   []byte
	named bool // the block was named before
}

func newVM(seed uint64, pages int) *vm {
	g := &vm{rng: rand.New(rand.NewPCG(seed, 1)), pages: make([][pageSize]byte, pages)}
	for i := range g.pages {
		for j := 0; j < pageSize; j += 8 {
			binary.LittleEndian.PutUint64(g.pages[i][j:], g.rng.Uint64())
		}
	}
	g.out = append(g.out, "QEVM\x00\x00\x00\x03"...)
	g.out = append(g.out, "\x01\x00\x00\x00\x02\x03ram\x00\x00\x00\x00\x00\x00\x00\x04"...)
	g.out = binary.BigEndian.AppendUint64(g.out, flagEnd)
	return g
}

// checkpoint sends the pages, after a few bytes of each have changed, and some state of devices.
func (g *vm) checkpoint(change int, pages ...int) {
	g.out = append(g.out, "\x03\x00\x00\x00\x02"...)
	for i, n := range pages {
		for range change {
			g.pages[n][g.rng.IntN(pageSize)]++
		}
		flags := uint64(flagPage)
		if i > 0 || g.named {
			flags |= flagContinue
		}
		g.out = binary.BigEndian.AppendUint64(g.out, uint64(n)*pageSize|flags)
		if i == 0 && !g.named {
			g.out = append(g.out, "\x06pc.ram"...)
		}
		g.out = append(g.out, g.pages[n][:]...)
	}
	g.out = binary.BigEndian.AppendUint64(g.out, flagEnd)
	g.out = append(g.out, "\x7e\x00\x00\x00\x02\x04 and the state of devices \x00\x00\x00\x02"...)
}

func pagesTo(n int) []int {
	all := make([]int, n)
	for i := range all {
		all[i] = i
	}
	return all
}

// How a piece is sent.
const (
	asDifferences = iota
	followed      // as it is, and the Encoder sees it
	unseen        // as it is, and the Encoder does not
)

// through sends b through both ends in pieces of the given lengths, again and again, and returns
// how much was on the wire.
func through(t interface{ Fatalf(string, ...any) }, e *Encoder, d *Decoder, b []byte, pieces ...int) (wire int) {
	return mixed(t, e, d, b, pieces, []int{asDifferences})
}

// mixed does that, and sends the pieces in several ways in turns.
func mixed(t interface{ Fatalf(string, ...any) }, e *Encoder, d *Decoder, b []byte, pieces, ways []int) (wire int) {
	var got []byte
	for i, rest := 0, b; len(rest) > 0; i++ {
		n, way := min(len(rest), max(1, pieces[i%len(pieces)])), ways[i%len(ways)]
		var block []byte
		switch way {
		case asDifferences:
			block = e.Encode(nil, rest[:n])
		case followed:
			e.Follow(rest[:n])
		case unseen:
			e.Lose()
		}
		if way != asDifferences {
			block = append(make([]byte, BlockHead), rest[:n]...)
			AsIs(block, n)
		}
		rest = rest[n:]
		wire += len(block)
		body, plain, err := Body(block)
		if err != nil || BlockHead+body != len(block) || plain != (way != asDifferences) {
			t.Fatalf("a block of %d bytes says %d, as it is %v: %v", len(block), body, plain, err)
		}
		if plain {
			got = append(got, block[BlockHead:]...)
			continue
		}
		if got, err = decode(d, got, block[:BlockHead], block[BlockHead:]); err != nil {
			t.Fatalf("%v", err)
		}
	}
	if !bytes.Equal(got, b) {
		t.Fatalf("other bytes arrived")
	}
	return wire
}

func ends(t testing.TB, pages int) (*Encoder, *Decoder) {
	d, err := NewDecoder(Header(pages))
	must.OK(t, err)
	e := NewEncoder(pages)
	t.Cleanup(e.Close)
	t.Cleanup(d.Close)
	return e, d
}

// TestOnlyDifferencesAreSent: pages that were sent before cost what has changed in them.
func TestOnlyDifferencesAreSent(t *testing.T) {
	g := newVM(1, 100)
	e, d := ends(t, 1000)
	g.checkpoint(0, pagesTo(100)...)
	first := through(t, e, d, g.out, 64<<10)
	if first < 100*pageSize {
		t.Errorf("first copy: %d bytes for 100 pages of noise", first)
	}
	for i := range 5 {
		g.out = nil
		g.checkpoint(3, pagesTo(100)...)
		if n := through(t, e, d, g.out, 64<<10); n > 100*100 {
			t.Errorf("checkpoint %d: %d bytes for 100 pages with 3 changed bytes each", i, n)
		}
	}
}

// TestBoundGivesMemoryBack: a smaller store is empty on both sides, what is sent arrives, and later
// pages are remembered again. TestNewPagesAreCompressed: pages that nobody knows yet take no more
// room than they must, and none that cannot be compressed takes more.
func TestNewPagesAreCompressed(t *testing.T) {
	for name, c := range map[string]struct{ least, most float64 }{"random": {1, 1.01}, "text": {0, .1}} {
		g := newVM(5, 64)
		if name == "text" {
			for i := range g.pages {
				copy(g.pages[i][:], bytes.Repeat([]byte("a guest's memory holds much text. "), pageSize))
			}
		}
		e, d := ends(t, 64)
		g.checkpoint(0, pagesTo(64)...)
		if part := float64(through(t, e, d, g.out, 64<<10)) / float64(len(g.out)); part < c.least || part > c.most {
			t.Errorf("%s: %.3f of the bytes were sent", name, part)
		}
	}
}

func TestBoundGivesMemoryBack(t *testing.T) {
	const many = 10_000
	g := newVM(1, many)
	e, d := ends(t, many)
	send := func() int {
		g.out = nil
		g.checkpoint(3, pagesTo(many)...)
		return through(t, e, d, g.out, 10_000)
	}
	through(t, e, d, g.out, 64<<10)
	send()
	if n := send(); n > many*100 {
		t.Errorf("%d bytes for %d pages that are known", n, many)
	}
	if e, d := resident(t, &e.pages), resident(t, &d.pages); e < many || d < many {
		t.Errorf("%d and %d pages in memory, of %d", e, d, many)
	}
	e.Bound(10)
	send()
	if e, d := resident(t, &e.pages), resident(t, &d.pages); e > hugePage/pageSize || d > hugePage/pageSize {
		t.Errorf("%d and %d pages stay in memory for 10", e, d)
	}
	e.Bound(many)
	send()
	if n := send(); n > many*100 {
		t.Errorf("%d bytes for %d pages that are known again", n, many)
	}
}

// resident is how many pages of a store's memory there are.
func resident(t *testing.T, s *store) (n int) {
	t.Helper()
	if s.mapped == nil {
		t.Fatal("the store has no memory of its own")
	}
	there := make([]byte, s.size/pageSize)
	if _, _, errno := unix.Syscall(unix.SYS_MINCORE, uintptr(s.mapped), s.size, uintptr(unsafe.Pointer(&there[0]))); errno != 0 {
		t.Fatal(errno)
	}
	for _, b := range there {
		n += int(b & 1)
	}
	return n
}

// TestPagesAreKnownBehindWholeOnes: what was sent as it is in between costs no more than what has
// changed in it since the last time that it was remembered. Where the Encoder has followed, it goes
// on in the middle of a section.
func TestPagesAreKnownBehindWholeOnes(t *testing.T) {
	g := newVM(1, 100)
	e, d := ends(t, 1000)
	g.checkpoint(0, pagesTo(100)...)
	through(t, e, d, g.out, 64<<10)
	for _, way := range []int{followed, unseen} {
		g.out = nil
		g.checkpoint(3, pagesTo(100)...)
		if n := mixed(t, e, d, g.out, []int{64 << 10}, []int{way}); n < 100*pageSize {
			t.Errorf("%d bytes for 100 whole pages", n)
		}
		g.out = nil
		g.checkpoint(3, pagesTo(100)...)
		if n := through(t, e, d, g.out, 64<<10); n > 100*150 {
			t.Errorf("way %d: %d bytes for 100 pages with 6 changed bytes each", way, n)
		}
	}
	g.out = nil
	g.checkpoint(3, pagesTo(100)...)
	half := len(g.out) / 2
	mixed(t, e, d, g.out[:half], []int{10_000}, []int{followed})
	if n := through(t, e, d, g.out[half:], 64<<10); n > 50*150+pageSize {
		t.Errorf("%d bytes for the other half of the pages", n)
	}
}

// TestAnyStreamArrives: whatever comes, in whatever pieces and ways, with a store of any size, is
// what goes out.
func TestAnyStreamArrives(t *testing.T) {
	rapid.Check(t, func(rt *rapid.T) {
		g := newVM(rapid.Uint64().Draw(rt, "seed"), 40)
		for range rapid.IntRange(0, 6).Draw(rt, "checkpoints") {
			g.checkpoint(rapid.IntRange(0, 2000).Draw(rt, "change"), rapid.SliceOfN(rapid.IntRange(0, 39), 0, 30).Draw(rt, "pages")...)
		}
		if len(g.out) > 0 && rapid.Bool().Draw(rt, "damaged") { // not QEMU's any more: it has to arrive all the same
			for range 20 {
				g.out[g.rng.IntN(len(g.out))] = byte(g.rng.Uint32())
			}
		}
		size := rapid.IntRange(1, 64).Draw(rt, "store")
		d, err := NewDecoder(Header(size))
		must.OK(rt, err)
		defer d.Close()
		e, pieces := NewEncoder(size), rapid.SliceOfN(rapid.IntRange(1, 9000), 1, 8).Draw(rt, "pieces")
		defer e.Close()
		ways := rapid.SliceOfN(rapid.IntRange(asDifferences, unseen), 1, 7).Draw(rt, "ways")
		for _, cut := range []int{2, 2, 1} { // with other bounds between, also in the middle of a page
			n := len(g.out) / cut
			mixed(rt, e, d, g.out[:n], pieces, ways)
			g.out = g.out[n:]
			e.Bound(rapid.IntRange(1, size).Draw(rt, "bound"))
		}
	})
}

// decode appends what a block stands for to dst.
func decode(d *Decoder, dst, head, body []byte) ([]byte, error) {
	expanded, err := Expand(d, dst[len(dst):], head, body) // the spare room saves an allocation
	if err != nil {
		return dst, err
	}
	raw, err := Verify(expanded)
	return append(dst, raw...), err
}

func FuzzDecode(f *testing.F) {
	g := newVM(3, 3)
	g.checkpoint(1, 0, 1, 2, 1)
	f.Add(NewEncoder(4).Encode(nil, g.out))
	f.Fuzz(func(t *testing.T, b []byte) {
		d, err := NewDecoder(Header(4))
		must.OK(t, err)
		defer d.Close()
		for len(b) >= BlockHead {
			n, plain, err := Body(b)
			if err != nil || BlockHead+n > len(b) {
				return
			}
			if plain {
				b = b[BlockHead+n:]
				continue
			}
			if out, err := decode(d, nil, b[:BlockHead], b[BlockHead:BlockHead+n]); err != nil || len(out) > MaxRaw {
				return
			}
			b = b[BlockHead+n:]
		}
	})
}

func FuzzStream(f *testing.F) {
	g := newVM(3, 3)
	g.checkpoint(1, 0, 1, 2, 1)
	f.Add(g.out, uint16(100), uint8(0))
	f.Add(g.out, uint16(1000), uint8(5))
	f.Fuzz(func(t *testing.T, b []byte, piece uint16, ways uint8) {
		e, d := ends(t, 3)
		for _, part := range [][]byte{b[:len(b)/2], b[len(b)/2:]} {
			mixed(t, e, d, part, []int{int(piece)}, []int{int(ways) % 3, int(ways) / 3 % 3, int(ways) / 9 % 3})
		}
	})
}

// TestBlockLasts: QEMU names a block of memory once, also where checkpoints lie in between, and the
// state of devices may look like memory.
func TestBlockLasts(t *testing.T) {
	g := newVM(1, 100)
	e, d := ends(t, 1000)
	for i := range 4 {
		if i > 0 {
			g.out, g.named = nil, true
		}
		g.checkpoint(3, pagesTo(100)...)
		g.out = append(g.out, "\x03\x00\x00\x00\x02\x86\x80\x00\x00\x00\x00\x00\x02\x03\x00\xb0\x06\x00"...)
		if n := through(t, e, d, g.out, 64<<10); i > 0 && n > 100*100 {
			t.Errorf("checkpoint %d: %d bytes for 100 pages with 3 changed bytes each", i, n)
		}
	}
}
