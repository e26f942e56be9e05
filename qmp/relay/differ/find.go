package differ

import (
	"cmp"
	"encoding/binary"
	"hash/crc32"
	"slices"
	"unsafe"
)

// This file is the secondary's side of a round. The primary sends offers, each of which has a
// page's number, its digest, and a fingerprint, a cheap checksum of 64 of its bytes (offer.go). The
// Finder looks for those pages in the secondary's own memory, so that they need not be sent.

// Gatherer reads the secondary's main memory.
type Gatherer interface {
	// Size is the length of the memory in bytes.
	Size() int64
	// Gather fills dst with pieces of equal length, one from each offset.
	Gather(dst []byte, offsets []int64) error
}

// With several processors, the two copies put the same content at other addresses. But their
// kernels had the same free lists at the last checkpoint, so they use nearly the same set of pages.
// The Finder therefore tries, in this order:
//
//  1. the page at the same address,
//  2. the pages at all other offered addresses,
//  3. the regions around the offered addresses, and around each page that it finds there.
//
// So its work follows the size of the checkpoint, and not the size of the VM.
const (
	// regionPages is the size of a region: 256 KiB, about what Linux gives one processor at a time.
	regionPages = 64
	// Step 3 counts its work in fingerprints that it reads. Reading one takes about a hundredth of
	// the time that a page takes at 1 Gbit/s. Each missing page gives it credit, and each page that
	// it finds more.
	creditPerMissing = 4
	creditLeast      = 8 * regionPages
	creditPerFound   = 32
	// costOfPage is the work of reading and digesting a whole page.
	costOfPage = 8

	notFound = -1
)

// offer is a page that the primary is about to send.
type offer struct {
	page        int64 // its number
	fingerprint uint32
	digest      digest
	slot        int32 // where the page's copy is in Finder.copies, or notFound
}

// region is a part of the memory that step 3 may search.
type region struct {
	number  int64
	missing int // offers in it that were not found
}

// Finder is the secondary's side of rounds.
type Finder struct {
	memory   Gatherer // nil: nothing is found
	digester *digester

	offers []offer
	copies store            // pages of the secondary; their digests were computed from these copies
	used   int              // slots of copies
	slots  map[digest]int32 // the copies by their digests

	read     map[int64]uint64 // by region: one bit for each page that has a copy
	searched map[int64]bool   // regions
	wanted   map[uint32]digest
	regions  []region
	offsets  []int64
	lines    [regionPages * lineSize]byte
	answer   []byte
}

// NewFinder returns a Finder, and lets the Decoder resolve references to the pages that it finds.
// memory may be nil.
func NewFinder(d *Decoder, memory Gatherer, key DigestKey) *Finder {
	d.finder = &Finder{
		memory: memory, digester: newDigester(key),
		slots: map[digest]int32{}, read: map[int64]uint64{}, searched: map[int64]bool{}, wanted: map[uint32]digest{},
	}
	return d.finder
}

// Close frees the Finder's memory.
func (f *Finder) Close() { f.copies.release() }

// TakeOffers takes a block of offers. If the block asks for an answer, it returns that, which is
// valid until the next call.
func (f *Finder) TakeOffers(head, body []byte) (answer []byte, err error) {
	flags := binary.BigEndian.Uint32(head[4:])
	if crc32.Checksum(body, castagnoli) != binary.BigEndian.Uint32(head[8:]) {
		return nil, corruptf("the checksum of the offers is wrong")
	}
	if flags&firstOfRound != 0 {
		f.offers, f.used = f.offers[:0], 0
		clear(f.slots)
		clear(f.read)
	}
	first := len(f.offers)
	if err := f.parseOffers(body); err != nil {
		return nil, err
	}
	f.offsets = f.offsets[:0]
	for _, o := range f.offers[first:] {
		if f.hasPage(o.page) {
			f.offsets = append(f.offsets, o.page*pageSize)
		}
	}
	f.copyPages(f.offsets)
	if flags&(lastOfRound|interim) == 0 {
		return nil, nil
	}
	if first = int(flags >> firstShift); first > len(f.offers) {
		return nil, corruptf("a question from offer %d on, of %d", first, len(f.offers))
	}
	answered := f.offers[first:]
	missing := f.matchOffers(answered)
	if flags&lastOfRound != 0 {
		if missing > 0 && f.memory != nil {
			f.searchRegions(answered, missing)
		}
		answered = f.offers
		f.matchOffers(answered)
	}
	f.answer = append(f.answer[:0], make([]byte, (len(answered)+7)/8)...)
	for i, o := range answered {
		if o.slot != notFound {
			f.answer[i/8] |= 1 << (i % 8)
		}
	}
	return f.answer, nil
}

func (f *Finder) parseOffers(body []byte) error {
	for len(body) > 0 {
		distance, n := binary.Varint(body)
		if n <= 0 || len(body) < n+4+digestSize {
			return corruptf("an offer is cut")
		}
		if len(f.offers) == MaxOffers {
			return corruptf("more than %d offers", MaxOffers)
		}
		o := offer{page: distance, fingerprint: binary.BigEndian.Uint32(body[n:]), digest: digest(body[n+4:]), slot: notFound}
		if len(f.offers) > 0 {
			o.page += f.offers[len(f.offers)-1].page
		}
		f.offers = append(f.offers, o)
		body = body[n+4+digestSize:]
	}
	return nil
}

func (f *Finder) hasPage(number int64) bool {
	return f.memory != nil && number >= 0 && number < f.memory.Size()/pageSize
}

// maxCopies leaves room for a page at each offered address, and for as many that step 3 finds.
const maxCopies = 2 * MaxOffers

// copyPages copies and digests pages of the secondary's memory. Pages that cannot be read are not
// found.
func (f *Finder) copyPages(offsets []int64) {
	offsets = offsets[:min(len(offsets), maxCopies-f.used)]
	if len(offsets) == 0 {
		return
	}
	copies := unsafe.Slice(&f.copies.page(f.used, maxCopies)[0], len(offsets)*pageSize)
	if f.memory.Gather(copies, offsets) != nil {
		return
	}
	for i, offset := range offsets {
		f.slots[f.digester.digestPage(copies[i*pageSize:][:pageSize])] = int32(f.used)
		f.read[offset/pageSize/regionPages] |= 1 << (offset / pageSize % regionPages)
		f.used++
	}
}

// matchOffers gives each offer the copy with its digest, and returns how many have none.
func (f *Finder) matchOffers(offers []offer) (missing int) {
	for i := range offers {
		if o := &offers[i]; o.slot == notFound {
			if slot, ok := f.slots[o.digest]; ok {
				o.slot = slot
			} else {
				missing++
			}
		}
	}
	return missing
}

// searchRegions is step 3.
func (f *Finder) searchRegions(offers []offer, missing int) {
	clear(f.searched)
	clear(f.wanted)
	f.regions = f.regions[:0]
	for _, o := range offers {
		if !f.hasPage(o.page) {
			continue
		}
		// QEMU sends pages in the order of their addresses.
		if n := len(f.regions); n == 0 || f.regions[n-1].number != o.page/regionPages {
			f.regions = append(f.regions, region{number: o.page / regionPages})
		}
		if o.slot == notFound {
			f.wanted[o.fingerprint] = o.digest
			f.regions[len(f.regions)-1].missing++
		}
	}
	slices.SortStableFunc(f.regions, func(a, b region) int { return cmp.Compare(b.missing, a.missing) })
	credit := creditLeast + creditPerMissing*missing
	for _, r := range f.regions {
		for _, step := range [...]int64{1, -1} {
			// The region itself and its neighbours, and onwards for as long as pages are found.
			for n, far := r.number, false; credit > 0 && len(f.wanted) > 0; n, far = n+step, true {
				work, found := f.searchRegion(n)
				if credit += creditPerFound*found - work; far && found == 0 {
					break
				}
			}
		}
	}
}

// searchRegion copies those pages of a region whose fingerprints are wanted.
func (f *Finder) searchRegion(number int64) (work, found int) {
	if f.searched[number] {
		return 0, 0
	}
	f.searched[number] = true
	f.offsets = f.offsets[:0]
	for i, read := int64(0), f.read[number]; i < regionPages; i++ {
		if page := number*regionPages + i; read&(1<<i) == 0 && f.hasPage(page) {
			f.offsets = append(f.offsets, page*pageSize+lineOffset)
		}
	}
	work = len(f.offsets)
	if work == 0 || f.memory.Gather(f.lines[:work*lineSize], f.offsets) != nil {
		return work, 0
	}
	candidates := f.offsets[:0]
	for i, offset := range f.offsets {
		if _, ok := f.wanted[fingerprintLine(f.lines[i*lineSize:])]; ok {
			candidates = append(candidates, offset-lineOffset)
		}
	}
	first := f.used
	f.copyPages(candidates)
	for slot := first; slot < f.used; slot++ {
		fingerprint := fingerprintLine(f.copies.page(slot, maxCopies)[lineOffset:])
		if sum, ok := f.wanted[fingerprint]; ok {
			if _, ok := f.slots[sum]; ok {
				delete(f.wanted, fingerprint)
				found++
			}
		}
	}
	return work + costOfPage*len(candidates), found
}

// foundPage returns the copy that was found for an offer; nil if there is none.
func (f *Finder) foundPage(offer uint64) *[pageSize]byte {
	if f == nil || offer >= uint64(len(f.offers)) || f.offers[offer].slot == notFound {
		return nil
	}
	return f.copies.page(int(f.offers[offer].slot), maxCopies)
}
