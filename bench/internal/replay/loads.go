package replay

import (
	"encoding/binary"
	"math/rand/v2"
)

// load is what a VM does to its pages between two checkpoints.
type load struct {
	name    string
	changed int  // bytes of each page
	equal   bool // the secondary has done the same
}

var (
	hasPages     = load{"new pages that the secondary has", pageSize, true}
	lacksPages   = load{"new pages that it lacks", pageSize, false}
	smallChanges = load{"64 bytes changed per page", 64, false}
)

// ramSection begins QEMU's stream, and gives the section of memory the number 2.
const ramSection = "QEVM\x00\x00\x00\x03\x01\x00\x00\x00\x02\x03ram\x00\x00\x00\x00\x00\x00\x00\x04"

const ramName = "pc.ram"

// guest is both copies of a VM whose checkpoints have all of the primary's pages. These hold random
// bytes, which do not compress.
type guest struct {
	load
	primary   []byte
	secondary memory
	random    *rand.ChaCha8
	stream    []byte
}

func newGuest(l load, size int) *guest {
	g := &guest{load: l, primary: make([]byte, size), random: rand.NewChaCha8([32]byte{})}
	g.secondary.bytes = make([]byte, 2*size) // with room for the search around the pages
	_, _ = g.random.Read(g.primary)          // it cannot fail
	_, _ = g.random.Read(g.secondary.bytes)
	return g
}

// change runs the VM, and makes the stream of its next checkpoint.
func (g *guest) change() {
	const firstPage, nextPage, end = 0x08, 0x28, 0x10 // flags of QEMU's records
	be := binary.BigEndian
	g.stream = append(g.stream[:0], "\x03\x00\x00\x00\x02"...)
	for at := 0; at < len(g.primary); at += pageSize {
		page := g.primary[at:][:pageSize]
		_, _ = g.random.Read(page[g.random.Uint64()%uint64(pageSize-g.changed+1):][:g.changed])
		if at == 0 {
			g.stream = append(append(be.AppendUint64(g.stream, firstPage), byte(len(ramName))), ramName...)
		} else {
			g.stream = be.AppendUint64(g.stream, uint64(at)|nextPage)
		}
		g.stream = append(g.stream, page...)
	}
	g.stream = be.AppendUint64(g.stream, end)
	if g.equal {
		copy(g.secondary.bytes, g.primary)
	}
}

// memory is the secondary's. Reading it counts as much as reading another process does.
type memory struct {
	bytes      []byte
	correction float64 // of the thread's time, in ms
}

func (m *memory) Size() int64 { return int64(len(m.bytes)) }

func (m *memory) Gather(dst []byte, offsets []int64) error {
	began, each := readThreadTime(), len(dst)/len(offsets)
	for i, at := range offsets {
		copy(dst[i*each:][:each], m.bytes[at:])
	}
	m.correction += max(cost(len(dst), readsPages), perLine*float64(len(offsets))) - (readThreadTime() - began)
	return nil
}
