package differ

import (
	"hash/crc32"
	"testing"
)

// sendAhead sends a page of the guest as releases up to bbf56c3f do between two checkpoints. It
// reports false if they would not.
func sendAhead(t interface{ Fatalf(string, ...any) }, e *Encoder, d *Decoder, g *guest, page int) bool {
	at, isStored := e.dir.where[key{hash([]byte("pc.ram")), uint64(page) * pageSize}]
	if !isStored || e.p.at != outside || e.empty {
		return false
	}
	now := g.pages[page][:]
	e.page, e.off, e.fresh = e.pages.page(int(at), e.most), 0, false
	block := e.differences(command(make([]byte, BlockHead), cmdPage, int(at)), now)
	block = e.finish(block, 0, ahead, pageSize, crc32.Checksum(now, castagnoli))
	n, plain, err := Body(block)
	if err != nil || plain || !IsAhead(block) || BlockHead+n != len(block) {
		t.Fatalf("a block of %d bytes says %d, as it is %v, ahead %v: %v", len(block), n, plain, IsAhead(block), err)
	}
	if _, err := d.Decode(nil, block[:BlockHead], block[BlockHead:]); err != nil {
		t.Fatalf("%v", err)
	}
	return true
}

// TestAhead: the next checkpoint builds on the pages that an earlier release has sent ahead.
func TestAhead(t *testing.T) {
	g := newGuest(1, 100)
	e, d := ends(t, 1000)
	g.checkpoint(0, pagesTo(100)...)
	through(t, e, d, g.out, 64<<10)
	g.pages, g.out = newGuest(2, 100).pages, nil
	for page := range g.pages {
		if !sendAhead(t, e, d, g, page) {
			t.Fatalf("page %d is not in the store", page)
		}
	}
	g.checkpoint(0, pagesTo(100)...)
	if wire := through(t, e, d, g.out, 64<<10); wire > 100*40 {
		t.Errorf("%d bytes for what was sent ahead", wire)
	}
}
