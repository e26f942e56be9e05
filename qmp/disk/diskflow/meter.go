// Package diskflow keeps a VM's disk writes from making its checkpoints long.
//
// A checkpoint pays for writes twice. QEMU flushes the images of both hosts when it stops the VM,
// and the secondary empties its overlays. Every write passes colod on both hosts, on its way to the
// secondary's image. So a [Meter] there counts the writes, has the images written out as they come,
// slows a VM that writes faster than the disk, and asks for a checkpoint before the overlays are
// large. A disk's size hardly counts in a checkpoint, except for a bitmap of 2 MiB per TiB that
// QEMU sets.
package diskflow

import (
	"math"
	"sync"
	"time"

	"colod/qmp/nbd"
)

const (
	// blockSize is what the hidden overlay takes for a write of any length. For the disk it stands
	// for a seek.
	blockSize = 64 << 10
	// The active overlay takes one more block for each table, which leads to this many blocks.
	tableBlocks = blockSize / 16

	// The window is what may be waiting for the disk, in bytes. With less than leastWindow, the
	// fixed time of a sync would bound the rate.
	leastWindow, mostWindow = 8 << 20, 256 << 20
	// Writing the window out takes this part of the longest pause. The two hosts do it one after
	// the other.
	windowPart = 5
	// A write waits for the disk no longer than mostStall. The other host treats a wait of 8 s as a
	// failed disk.
	mostStall = 3 * time.Second

	// Emptying both overlays takes up to a millisecond for each 2 MiB that were written, on ext4.
	// It gets a third of the longest pause.
	overlaidPerMilli = 2 << 20 / 3
	// Bounds of what is written between two checkpoints, in bytes.
	leastOverlaid, mostOverlaid = 16 << 20, 1 << 30
)

// Options of [Meter.Start].
type Options struct {
	// MaxPause returns the longest that a checkpoint should take now; 0: any time.
	MaxPause func() time.Duration
	// IsPauseLong reports whether pauses are beyond MaxPause anyway. Due is then called as without
	// a bound.
	IsPauseLong func() bool
	// WriteOut returns when what was written to the images here is on the disk.
	WriteOut func()
	// Due, if set, asks for a checkpoint. It is called once between two checkpoints, and must not
	// block.
	Due func()
}

// Meter counts a VM's disk writes on one host, for one period of protection. It counts nothing
// before Start, so that it does not slow the first copy. Its zero value is ready, and its methods
// may be called concurrently.
type Meter struct {
	mu      sync.Mutex
	opts    *Options // nil before Start and after Stop
	stopped bool
	conns   map[*watchedConn]struct{}

	window   int64
	writing  bool          // a write-out is under way
	written  chan struct{} // closed when a write-out ends
	overlaid int64         // bytes since the last checkpoint
	asked    bool          // Due was called since then
}

// Start has the images written out whenever half of the window is full, until Stop.
func (m *Meter) Start(o Options) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if !m.stopped && m.opts == nil {
		m.opts, m.window, m.written = &o, leastWindow, make(chan struct{})
	}
}

// Stop lets all writes pass at once, also those that wait. It does not wait for the disk.
func (m *Meter) Stop() {
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.opts != nil {
		m.endWait()
	}
	m.opts, m.stopped = nil, true
}

// writeOutIfDue begins a write-out, unless one is under way. The caller holds m.mu.
func (m *Meter) writeOutIfDue() {
	bytes, o := m.countUnwritten(), m.opts
	if o == nil || m.writing || bytes < m.window/2 {
		return
	}
	m.writing = true
	for c := range m.conns {
		c.writing = c.unwritten
	}
	go func() {
		began := time.Now()
		o.WriteOut()
		took := time.Since(began)
		m.mu.Lock()
		defer m.mu.Unlock()
		for c := range m.conns {
			c.unwritten, c.writing = c.unwritten-c.writing, 0
		}
		m.writing, m.window = false, sizeWindow(m.window, bytes, took, o.MaxPause())
		m.endWait()
		m.writeOutIfDue()
	}()
}

// sizeWindow returns the window after a write-out of the given bytes. It shrinks at once, and grows
// slowly.
func sizeWindow(window, bytes int64, took, maxPause time.Duration) int64 {
	if maxPause == 0 {
		return mostWindow
	}
	fits := float64(bytes) * float64(maxPause/windowPart) / float64(max(took, 1))
	return max(int64(min(fits, 1.25*float64(window), mostWindow)), leastWindow)
}

func (m *Meter) endWait() {
	close(m.written)
	m.written = make(chan struct{})
}

func (m *Meter) countUnwritten() (bytes int64) {
	for c := range m.conns {
		bytes += c.unwritten
	}
	return bytes
}

// awaitRoom returns when the window has room, or after mostStall.
func (m *Meter) awaitRoom() {
	var limit <-chan time.Time
	for {
		m.mu.Lock()
		full, written := m.opts != nil && m.countUnwritten() > m.window, m.written
		m.mu.Unlock()
		if !full {
			return
		}
		if limit == nil {
			limit = time.After(mostStall)
		}
		select {
		case <-written:
		case <-limit:
			return
		}
	}
}

// countRequest counts one request of a connection.
func (m *Meter) countRequest(c *watchedConn, r nbd.Request) {
	m.mu.Lock()
	defer m.mu.Unlock()
	switch {
	case m.opts == nil:
	case r.IsFlush(): // QEMU writes this image out now
		c.unwritten, c.writing = 0, 0
	case r.IsChange() && r.Off >= 0 && r.Len > 0:
		m.countChange(c, r.Off, min(r.Len, mostOverlaid))
	}
}

func (m *Meter) countChange(c *watchedConn, off, length int64) {
	first, last := off/blockSize, off/blockSize+(off%blockSize+length-1)/blockSize
	// A write that continues the one before needs no seek.
	if c.next == off {
		c.unwritten += length
	} else {
		c.unwritten += max(length, blockSize)
	}
	c.next = off + length
	m.writeOutIfDue()
	if m.asked || m.overlaid > 2*mostOverlaid { // the first checkpoint may be far away
		return
	}
	for n := first; n <= last; n++ {
		if _, there := c.blocks[n]; !there {
			c.blocks[n], c.tables[n/tableBlocks] = struct{}{}, struct{}{}
			m.overlaid += blockSize
		}
	}
	if m.opts.Due == nil {
		return
	}
	m.asked = m.overlaid >= limitOverlays(m.opts.MaxPause())
	if m.asked && m.opts.IsPauseLong() {
		m.asked = m.overlaid >= limitOverlays(0)
	}
	if m.asked {
		m.opts.Due()
	}
}

// limitOverlays returns how many bytes may be written between two checkpoints.
func limitOverlays(maxPause time.Duration) int64 {
	if maxPause == 0 {
		return mostOverlaid
	}
	return min(max(maxPause.Milliseconds()*overlaidPerMilli, leastOverlaid), mostOverlaid)
}

// BoundOverlays returns how many bytes the secondary's own writes may take in its overlays now.
// That is always more than the primary's writes would take. So only a secondary that is ahead is
// held.
func (m *Meter) BoundOverlays() int64 {
	m.mu.Lock()
	o, bytes := m.opts, m.overlaid
	for c := range m.conns {
		bytes += int64(len(c.tables)) * blockSize
	}
	m.mu.Unlock()
	if o == nil {
		return math.MaxInt64
	}
	return max(limitOverlays(o.MaxPause()), bytes+leastOverlaid)
}

// IsDue reports whether the checkpoint that Due has asked for is still to come.
func (m *Meter) IsDue() bool {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.asked
}

// EmptyOverlays is called after each checkpoint.
func (m *Meter) EmptyOverlays() {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.overlaid, m.asked = 0, false
	for c := range m.conns {
		clear(c.blocks)
		clear(c.tables)
	}
}
