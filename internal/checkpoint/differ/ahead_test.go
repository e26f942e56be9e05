package differ

import (
	"errors"
	"testing"
)

// ReadAt reads the memory of the guest, as long as it is there.
func (g *guest) ReadAt(b []byte, off int64) (n int, err error) {
	for n < len(b) {
		page := int(off) / pageSize
		if page >= len(g.pages) {
			return n, errors.New("behind the end")
		}
		k := copy(b[n:], g.pages[page][off%pageSize:])
		n, off = n+k, off+int64(k)
	}
	return n, nil
}

// sendAhead has one round of pages sent ahead, and returns how much was on the wire.
func sendAhead(t interface{ Fatalf(string, ...any) }, e *Encoder, d *Decoder, g *guest, pages int) (wire int) {
	m := NewMemory("pc.ram", g)
	for {
		block, looked := e.Ahead(nil, m, pages)
		wire += len(block)
		if len(block) > 0 {
			n, plain, err := Body(block)
			if err != nil || plain || !IsAhead(block) || BlockHead+n != len(block) {
				t.Fatalf("a block of %d bytes says %d, as it is %v, ahead %v: %v", len(block), n, plain, IsAhead(block), err)
			}
			if _, err := d.Decode(nil, block[:BlockHead], block[BlockHead:]); err != nil {
				t.Fatalf("%v", err)
			}
		}
		if looked == 0 {
			return wire
		}
	}
}

// TestAhead: what changes while the guest runs is sent then, and the checkpoint costs only what has changed since.
func TestAhead(t *testing.T) {
	g := newGuest(1, 200)
	e, d := ends(t, 1000)
	g.checkpoint(0, pagesTo(200)...)
	through(t, e, d, g.out, 64<<10)
	e.Watch()
	if n := sendAhead(t, e, d, g, 50); n > 0 {
		t.Errorf("%d bytes ahead for pages that were in no checkpoint", n)
	}
	busy := pagesTo(100)
	for i := range 3 {
		g.out = nil
		g.checkpoint(0, busy...)
		wire := through(t, e, d, g.out, 64<<10)
		if i > 0 && wire > 100*40 {
			t.Errorf("checkpoint %d: %d bytes for what was sent ahead", i, wire)
		}
		for _, n := range busy {
			other := newGuest(uint64(n+1000*i), 1)
			g.pages[n] = other.pages[0]
		}
		if n := sendAhead(t, e, d, g, 50); n < 100*pageSize {
			t.Errorf("%d bytes ahead for 100 new pages", n)
		}
		if n := sendAhead(t, e, d, g, 50); n > 0 {
			t.Errorf("%d bytes ahead for pages that have not changed", n)
		}
	}
	for range 2 * patience {
		sendAhead(t, e, d, g, 50)
	}
	if n := len(e.watched.places); n > 0 {
		t.Errorf("%d quiet pages are still looked at", n)
	}
	g.pages[3][0]++
	if n := sendAhead(t, e, d, g, 50); n > 0 {
		t.Errorf("%d bytes ahead for a page that was in no checkpoint for long", n)
	}
	g.out = nil
	g.checkpoint(1, busy...)
	through(t, e, d, g.out, 64<<10)
	e.Bound(10)
	sendAhead(t, e, d, g, 50)
}

// BenchmarkAhead is the price of a look at a page between checkpoints, and of one that is sent.
func BenchmarkAhead(b *testing.B) {
	for name, change := range map[string]bool{"quiet": false, "changed": true} {
		b.Run(name, func(b *testing.B) {
			g := newGuest(1, 4096)
			e := NewEncoder(4096)
			defer e.Close()
			g.checkpoint(0, pagesTo(4096)...)
			e.Watch()
			out := e.Encode(nil, g.out)
			m := NewMemory("pc.ram", g)
			b.SetBytes(pageSize)
			b.ReportAllocs()
			b.ResetTimer()
			for done := 0; done < b.N; {
				var n int
				if out, n = e.Ahead(out[:0], m, 64); n == 0 {
					clear(e.watched.quiet)
					e.watched.places = e.watched.places[:0]
					for i := range g.pages {
						e.watched.add(i)
						if change {
							g.pages[i][done%pageSize]++
						}
					}
				}
				done += n
			}
		})
	}
}
