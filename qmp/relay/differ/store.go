package differ

import (
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file keeps pages of the VM as they were last sent, so that the next checkpoint needs to send
// only what has changed in them.

// hugePage is what a store's memory is aligned to: with large pages it is ready in a tenth of the
// time.
const hugePage = 2 << 20

// store holds pages by number. Its memory is mapped outside Go's heap, so that all of it goes back
// when the store is released. A page takes memory from its first use on.
type store struct {
	pages  [][pageSize]byte
	mapped unsafe.Pointer
	size   uintptr
}

// page returns page n of a store of most pages.
func (s *store) page(n, most int) *[pageSize]byte {
	if s.pages == nil {
		s.reserve(most)
	}
	return &s.pages[n]
}

func (s *store) reserve(pages int) {
	size := uintptr(pages)*pageSize + hugePage
	p, err := unix.MmapPtr(-1, 0, nil, size, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS|unix.MAP_NORESERVE)
	if err != nil {
		s.pages = make([][pageSize]byte, pages)
		return
	}
	s.mapped, s.size = p, size
	first := unsafe.Add(p, -uintptr(p)%hugePage)
	_ = unix.Madvise(unsafe.Slice((*byte)(first), size-hugePage), unix.MADV_HUGEPAGE)
	s.pages = unsafe.Slice((*[pageSize]byte)(first), pages)
}

// release empties the store. No page of it may be used any more.
func (s *store) release() {
	if s.mapped != nil {
		_ = unix.MunmapPtr(s.mapped, s.size)
	}
	*s = store{}
}

// key is a page of the VM.
type key struct{ block, addr uint64 }

// directory says where the VM's pages are in the store. When the store is full, a new page replaces
// one that has not been sent for long.
type directory struct {
	max   int
	where map[key]int32
	keys  []key
	used  []bool // the page was sent again since the hand of the clock algorithm passed
	hand  int
}

func newDirectory(pages int) directory { return directory{max: pages, where: map[key]int32{}} }

// find returns the place of a page; fresh says that the place does not hold this page yet.
func (d *directory) find(k key) (n int, fresh bool) {
	if at, ok := d.where[k]; ok {
		d.used[at] = true
		return int(at), false
	}
	if len(d.keys) < d.max {
		n = len(d.keys)
		d.keys, d.used = append(d.keys, k), append(d.used, false)
	} else {
		for d.used[d.hand] {
			d.used[d.hand] = false
			d.hand = (d.hand + 1) % d.max
		}
		n = d.hand
		d.hand = (d.hand + 1) % d.max
		delete(d.where, d.keys[n])
		d.keys[n] = k
	}
	d.where[k] = int32(n)
	return n, true
}
