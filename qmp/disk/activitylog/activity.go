// Package activitylog keeps an activity log: a file that names the regions of a VM's disks that are
// being written, and that is synced before a write may begin.
//
// The file has one bit for each region, in sectors with a checksum each. It is changed in place. A
// change sets bits that nobody relies on yet, or clears bits that nobody needs any more, so any mix
// of old and new sectors is right after a power cut. A torn sector makes the whole log invalid.
package activitylog

import (
	"bytes"
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"hash/crc32"
	"maps"
	"math"
	"math/bits"
	"os"
	"slices"
	"sync"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/util/atomicfile"
	"colod/qmp/nbd"
)

// After the loss of a primary, the log shows where the images of the two hosts may differ. A log
// belongs to one session, which is one period of protection with one secondary. Package disk calls
// Mark before a write passes, and Rotate and DropRetired around a flush of both images.

// RegionSize is what one bit stands for, in bytes.
const RegionSize = 1 << 20

const (
	sectorSize = 512
	sectorBits = sectorSize - crc32.Size // bytes of bits in a sector
)

// shape maps the regions of all disks to bits.
type shape struct {
	sizes   []int64
	first   []int // each disk's first bit, and the end of the last disk
	sectors int
	seed    uint32 // of the checksums: a log of another session or of other sizes fails them
}

func newShape(session string, sizes []int64) shape {
	s := shape{sizes: sizes, first: []int{0}, seed: crc32.ChecksumIEEE(fmt.Append(nil, "colod-activity-1", session, sizes))}
	for i, size := range sizes {
		s.first = append(s.first, s.first[i]+int((size+RegionSize-1)/RegionSize))
	}
	s.sectors = s.first[len(sizes)]/8/sectorBits + 1
	return s
}

// seal returns sector n with these bits.
func (s *shape) seal(n int, set []byte) []byte {
	sum := crc32.Update(s.seed+uint32(n), crc32.IEEETable, set)
	return binary.BigEndian.AppendUint32(bytes.Clone(set), sum)
}

type bitset []byte

func (b bitset) has(i int) bool      { return b[i/8]&(1<<(i%8)) != 0 }
func (b bitset) add(i int)           { b[i/8] |= 1 << (i % 8) }
func (b bitset) sector(n int) bitset { return b[n*sectorBits:][:sectorBits] }

// Log is an open activity log. Its methods may be called concurrently.
type Log struct {
	shape
	file *os.File

	saving sync.Mutex // held while the file is written; taken before mu
	err    error      // of the first failed write: the file's content is unknown after it

	mu      sync.Mutex
	current bitset           // written since the last Rotate
	retired bitset           // written before the last Rotate
	durable bitset           // known to be in the file
	unsaved map[int]struct{} // the numbers of the sectors that are still to be written
	growth  growth
	// openable has the runs of current and durable regions in which a write was reported, by their
	// first bits. It is emptied with current.
	openable map[int]Openable
	wake     chan struct{} // has a token while openable may have something
}

// Create replaces the file by an empty log of a session, for disks of these sizes in bytes.
func Create(path, session string, sizes []int64) (*Log, error) {
	l := &Log{shape: newShape(session, sizes), unsaved: map[int]struct{}{}, openable: map[int]Openable{}, wake: make(chan struct{}, 1)}
	l.growth.data = math.MaxInt64
	n := l.sectors * sectorBits
	l.current, l.retired, l.durable = make(bitset, n), make(bitset, n), make(bitset, n)
	var empty []byte
	for n := range l.sectors {
		empty = append(empty, l.seal(n, l.current.sector(n))...)
	}
	err := atomicfile.Replace(path, empty)
	if err == nil {
		l.file, err = os.OpenFile(path, os.O_WRONLY, 0)
	}
	if err != nil {
		return nil, fmt.Errorf("create the activity log: %w", err)
	}
	return l, nil
}

// Close leaves the file as it is.
func (l *Log) Close() error { return l.file.Close() }

// Mark returns when the log has a range of a disk durably. Concurrent calls share one sync.
func (l *Log) Mark(disk int, r nbd.Range) error {
	first := l.first[disk]
	from, to := first+int(r.Off/RegionSize), first+int((r.Off+r.Len-1)/RegionSize)+1
	l.mu.Lock()
	logged, begin, end := l.isDurable(from, to), from, to
	if !logged {
		begin, end = l.chooseExtent(disk, from, to)
	}
	for i := begin; i < end; i++ {
		if !l.current.has(i) {
			l.current.add(i)
			l.growth.regions++
		}
		if !l.durable.has(i) {
			l.unsaved[i/8/sectorBits] = struct{}{}
		}
	}
	l.mu.Unlock()
	if !logged {
		if err := l.awaitDurable(from, to); err != nil {
			return err
		}
	}
	l.noteOpenable(disk, to-1)
	return nil
}

func (l *Log) awaitDurable(from, to int) error {
	l.saving.Lock()
	defer l.saving.Unlock()
	l.mu.Lock()
	logged := l.isDurable(from, to)
	if !logged {
		l.growth.countWait(time.Now())
	}
	l.mu.Unlock()
	if logged {
		return nil
	}
	return l.save()
}

// Openable is a range of a disk that the file has until the DropRetired after the next Rotate.
// Until that Rotate, writes there need no Mark.
type Openable struct {
	Disk int
	nbd.Range
}

// noteOpenable notes the logged regions around the region at, as far as they are in its zone or the
// next.
func (l *Log) noteOpenable(disk, at int) {
	l.mu.Lock()
	defer l.mu.Unlock()
	isLogged := func(i int) bool { return l.current.has(i) && l.durable.has(i) }
	if !isLogged(at) { // the log was rotated meanwhile
		return
	}
	first := l.first[disk]
	low, high := l.findZone(disk, at)
	high = min(high+maxAhead, l.first[disk+1])
	from, to := at, at+1
	for from > low && isLogged(from-1) {
		from--
	}
	for to < high && isLogged(to) {
		to++
	}
	off := int64(from-first) * RegionSize
	l.openable[from] = Openable{disk, nbd.Range{Off: off, Len: min(int64(to-first)*RegionSize, l.sizes[disk]) - off}}
	select {
	case l.wake <- struct{}{}:
	default:
	}
}

// AwaitOpenable returns true when TakeOpenable may have something, and false when ctx ends.
func (l *Log) AwaitOpenable(ctx context.Context) bool {
	select {
	case <-l.wake:
		return true
	case <-ctx.Done():
		return false
	}
}

// TakeOpenable returns the ranges around the writes that were marked since the last call.
func (l *Log) TakeOpenable() []Openable {
	l.mu.Lock()
	defer l.mu.Unlock()
	all := slices.Collect(maps.Values(l.openable))
	clear(l.openable)
	return all
}

func (l *Log) isDurable(from, to int) bool {
	for i := from; i < to; i++ {
		if !l.durable.has(i) {
			return false
		}
	}
	return true
}

// save writes and syncs the unsaved sectors. The caller holds l.saving.
func (l *Log) save() error {
	if l.err != nil {
		return l.err
	}
	l.mu.Lock()
	sectors := make(map[int]bitset, len(l.unsaved))
	for n := range l.unsaved {
		set := bitset(bytes.Clone(l.current.sector(n)))
		for i, b := range l.retired.sector(n) {
			set[i] |= b
			l.durable.sector(n)[i] &= set[i] // a bit that is about to be cleared no longer counts
		}
		sectors[n] = set
	}
	clear(l.unsaved)
	l.mu.Unlock()
	var err error
	for n, set := range sectors {
		if err == nil {
			_, err = l.file.WriteAt(l.seal(n, set), int64(n)*sectorSize)
		}
	}
	if err == nil {
		err = unix.Fdatasync(int(l.file.Fd()))
	}
	if err != nil {
		l.err = fmt.Errorf("write the activity log: %w", err)
		return l.err
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	for n, set := range sectors {
		copy(l.durable.sector(n), set)
	}
	return nil
}

// Rotate retires what was marked up to now. Those regions stay in the file until DropRetired.
func (l *Log) Rotate() {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, b := range l.current {
		l.retired[i] |= b
	}
	clear(l.current)
	clear(l.openable)
	l.growth.regions = 0
}

// DropRetired removes the regions that were not marked since the last Rotate.
func (l *Log) DropRetired() error {
	l.saving.Lock()
	defer l.saving.Unlock()
	l.mu.Lock()
	for i, b := range l.retired {
		if b != 0 {
			l.unsaved[i/sectorBits] = struct{}{}
		}
	}
	clear(l.retired)
	l.mu.Unlock()
	return l.save()
}

// Size is the size of all regions in the log, in bytes.
func (l *Log) Size() (size int64) {
	l.mu.Lock()
	defer l.mu.Unlock()
	for i, b := range l.current {
		size += int64(bits.OnesCount8(b|l.retired[i])) * RegionSize
	}
	return size
}

// ErrInvalid is the error for a file that is not the whole log of the session.
var ErrInvalid = errors.New("the activity log is damaged, or belongs to another session")

// Parse returns the regions in the content of a log's file, for each disk, in ascending order.
func Parse(data []byte, session string, sizes []int64) ([][]nbd.Range, error) {
	s := newShape(session, sizes)
	if len(data) != s.sectors*sectorSize {
		return nil, ErrInvalid
	}
	var set bitset
	for n := range s.sectors {
		sector := data[n*sectorSize:][:sectorSize]
		if !bytes.Equal(sector, s.seal(n, sector[:sectorBits])) {
			return nil, ErrInvalid
		}
		set = append(set, sector[:sectorBits]...)
	}
	regions := make([][]nbd.Range, len(sizes))
	for disk, size := range sizes {
		for i, off := s.first[disk], int64(0); off < size; i, off = i+1, off+RegionSize {
			if set.has(i) {
				regions[disk] = append(regions[disk], nbd.Range{Off: off, Len: min(RegionSize, size-off)})
			}
		}
	}
	return regions, nil
}
