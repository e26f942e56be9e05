package nativespeed

import (
	"bytes"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"os"
	"strings"

	"golang.org/x/sys/unix"
)

// This file finds the pages that a native program changes, by copying its memory and comparing the
// copies. The program stands for a protected VM (model.go). Samples are the few pages from which
// colod estimates a VM's changes between checkpoints (coordinator/driver/cadence).

const (
	pageSize    = 4096
	mib         = 1 << 20
	pagesPerMiB = mib / pageSize
)

// pageID names a page of a program.
type pageID struct {
	owner  int64 // the process, or the negative inode of memory that processes share
	number uint64
}

// isSample picks one page of each MiB, as colod's sampler does.
func (id pageID) isSample() bool {
	const goldenRatio = 0x9e3779b97f4a7c15
	return (id.number/pagesPerMiB+uint64(id.owner))*goldenRatio>>56 == id.number%pagesPerMiB
}

// frame is a page of the modelled VM's memory.
type frame struct {
	data          *[pageSize]byte
	isSample      bool
	seen, changed uint32 // numbers of scans
}

// memory is that of a modelled VM: a copy of its program's pages, with the scan that found each one
// changed. As in a kernel, the frames of pages that are gone go to new pages.
type memory struct {
	frames []frame
	index  map[pageID]int
	free   []int
	scans  uint32

	pages   [mib]byte
	entries [8 * 64 * pagesPerMiB]byte // of /proc/PID/pagemap
}

func newMemory() *memory { return &memory{index: map[pageID]int{}} }

var zeroPage [pageSize]byte

// scan brings the copy up to date, or only its samples.
func (m *memory) scan(p program, onlySamples bool) {
	m.scans++
	if p.copyPages(m, onlySamples); onlySamples {
		return
	}
	for id, n := range m.index {
		if m.frames[n].seen != m.scans {
			delete(m.index, id)
			m.free = append(m.free, n)
		}
	}
}

// store takes a page's present bytes.
func (m *memory) store(id pageID, page []byte) {
	n, known := m.index[id]
	if !known {
		if last := len(m.free) - 1; last >= 0 {
			n, m.free = m.free[last], m.free[:last]
		} else {
			n, m.frames = len(m.frames), append(m.frames, frame{data: new([pageSize]byte)})
		}
		m.index[id], m.frames[n].isSample = n, id.isSample()
	}
	f := &m.frames[n]
	if f.seen = m.scans; !known || !bytes.Equal(f.data[:], page) {
		copy(f.data[:], page)
		f.changed = m.scans
	}
}

func (m *memory) countChangedSamples(since uint32) (n int) {
	for i := range m.frames {
		if f := &m.frames[i]; f.isSample && f.changed > since {
			n++
		}
	}
	return n
}

// copyProcess stores the pages that a stopped process has and may write.
func (m *memory) copyProcess(pid int, onlySamples bool) error {
	maps, err := os.ReadFile(fmt.Sprintf("/proc/%d/maps", pid))
	if err != nil {
		return err
	}
	pagemap, err := os.Open(fmt.Sprintf("/proc/%d/pagemap", pid))
	if err != nil {
		return err
	}
	defer pagemap.Close()
	for line := range strings.Lines(string(maps)) {
		if _, rest, _ := strings.Cut(line, " "); !strings.HasPrefix(rest, "rw") {
			continue
		}
		var from, to, offset uint64
		var mode, device string
		var inode int64
		if _, err := fmt.Sscanf(line, "%x-%x %s %x %s %d", &from, &to, &mode, &offset, &device, &inode); err != nil {
			return fmt.Errorf("read the mappings of process %d: %q: %w", pid, line, err)
		}
		id := pageID{int64(pid), from / pageSize}
		if strings.HasSuffix(mode, "s") {
			id = pageID{-inode, offset / pageSize}
		}
		for at := from; at < to; {
			entries := m.entries[:min(8*(to-at)/pageSize, uint64(len(m.entries)))]
			if _, err := pagemap.ReadAt(entries, int64(at/pageSize*8)); errors.Is(err, io.EOF) {
				return unix.ESRCH
			} else if err != nil {
				return err
			}
			if err := m.copyPresent(pid, at, id, entries, onlySamples); err != nil {
				return fmt.Errorf("read the memory of process %d: %w", pid, err)
			}
			pages := uint64(len(entries) / 8)
			at, id.number = at+pages*pageSize, id.number+pages
		}
	}
	return nil
}

// copyPresent stores the pages from an address on that the pagemap's entries show as present. It
// reads neighbours with one call.
func (m *memory) copyPresent(pid int, address uint64, first pageID, entries []byte, onlySamples bool) error {
	idOf := func(i int) pageID { return pageID{first.owner, first.number + uint64(i)} }
	isWanted := func(i int) bool {
		const present = 1 << 63
		if 8*i >= len(entries) || binary.NativeEndian.Uint64(entries[8*i:])&present == 0 || onlySamples && !idOf(i).isSample() {
			return false
		}
		if first.owner > 0 {
			return true
		}
		n, known := m.index[idOf(i)]
		return !known || m.frames[n].seen != m.scans // else another process has it too
	}
	for i := 0; 8*i < len(entries); {
		n := 0
		for n < pagesPerMiB && isWanted(i+n) {
			n++
		}
		if n == 0 {
			i++
			continue
		}
		local := []unix.Iovec{{Base: &m.pages[0]}}
		local[0].SetLen(n * pageSize)
		got, err := unix.ProcessVMReadv(pid, local, []unix.RemoteIovec{{Base: uintptr(address) + uintptr(i*pageSize), Len: n * pageSize}}, 0)
		if err != nil && err != unix.EFAULT { // a process that is ending loses its mappings
			return err
		}
		for k := range max(got, 0) / pageSize {
			m.store(idOf(i+k), m.pages[k*pageSize:][:pageSize])
		}
		i += n
	}
	return nil
}

// listChanged returns the numbers of the frames that have changed after a scan.
func (m *memory) listChanged(since uint32) (numbers []int) {
	for n := range m.frames {
		if m.frames[n].changed > since {
			numbers = append(numbers, n)
		}
	}
	return numbers
}
