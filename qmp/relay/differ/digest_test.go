package differ

import (
	"encoding/binary"
	"errors"
	"testing"

	"colod/internal/test/must"
)

func TestDigestCoversEachByte(t *testing.T) {
	d, page := newDigester(DigestKey{}), make([]byte, pageSize)
	plain := d.digestPage(page)
	for i := range page {
		page[i] = 1
		if d.digestPage(page) == plain {
			t.Fatalf("byte %d of the page does not count", i)
		}
		page[i] = 0
	}
	for i := range len(DigestKey{}) {
		var key DigestKey
		if key[i] = 1; newDigester(key).digestPage(page) == plain {
			t.Fatalf("byte %d of the key does not count", i)
		}
	}
}

// A bare GMAC is linear, so whoever reads some digests could make pages collide.
func TestDigestIsNotLinear(t *testing.T) {
	d, page := newDigester(DigestKey{1}), make([]byte, pageSize)
	var sum digest
	for first := range byte(4) { // the exclusive or of these pages is 0
		page[0] = first
		for i, b := range d.digestPage(page) {
			sum[i] ^= b
		}
	}
	if sum == (digest{}) {
		t.Error("three digests give the fourth")
	}
}

// offerOne returns a whole round that offers page 0 with this content.
func offerOne(p *roundPair, page *[pageSize]byte) (head, body []byte) {
	sum := p.offerer.digester.digestPage(page[:])
	block := binary.BigEndian.AppendUint32(binary.AppendVarint(make([]byte, BlockHead), 0), fingerprintLine(page[lineOffset:]))
	p.offerer.begun = false
	block = p.offerer.finishBlock(append(block, sum[:]...), 0, lastOfRound)
	return block[:BlockHead], block[BlockHead:]
}

// The next round reuses the room of the copies, so an older digest would lead to another page.
func TestCopiesEndWithTheirRound(t *testing.T) {
	offered := &[pageSize]byte{1}
	memory := &sparseMemory{size: pageSize, pages: map[int64]*[pageSize]byte{}}
	p := newRoundPair(16, memory, DigestKey{}, DigestKey{})
	defer p.close()
	for _, has := range []*[pageSize]byte{offered, {2}} {
		memory.pages[0] = has
		answer, err := p.finder.TakeOffers(offerOne(p, offered))
		if must.OK(t, err); (answer[0] == 1) != (has == offered) {
			t.Errorf("the memory has page %d, and the answer for page 1 is %v", has[0], answer)
		}
	}
}

func TestChangedBitsAreRefused(t *testing.T) {
	p := newRoundPair(16, nil, DigestKey{}, DigestKey{})
	defer p.close()
	head, body := offerOne(p, &[pageSize]byte{1})
	body[len(body)-1] ^= 1
	if _, err := p.finder.TakeOffers(head, body); !errors.Is(err, ErrCorrupt) {
		t.Errorf("offers: %v", err)
	}
	block := p.encoder.Encode(nil, []byte("some bytes of the stream"))
	block[len(block)-1] ^= 1
	if _, err := decode(p.decoder, nil, block[:BlockHead], block[BlockHead:]); !errors.Is(err, ErrCorrupt) {
		t.Errorf("a block: %v", err)
	}
}
