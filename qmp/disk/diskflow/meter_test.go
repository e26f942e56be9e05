package diskflow

import (
	"encoding/binary"
	"io"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"colod/internal/test/must"
)

const mib = 1 << 20

// slowDisk is a page cache in front of a disk with a rate, and the far end of a connection.
type slowDisk struct {
	net.Conn
	rate        float64 // bytes per second
	dirty, most atomic.Int64
	syncs       atomic.Int64
}

func (d *slowDisk) Write(b []byte) (int, error) {
	d.most.Store(max(d.most.Load(), d.dirty.Add(int64(len(b)))))
	return len(b), nil
}

func (d *slowDisk) writeOut() {
	d.syncs.Add(1)
	bytes := d.dirty.Load()
	time.Sleep(time.Duration(float64(bytes) / d.rate * float64(time.Second)))
	d.dirty.Add(-bytes)
}

const (
	write = 1
	flush = 3
)

var payload = make([]byte, mib)

func sendRequest(t *testing.T, to io.Writer, command uint16, off, length int64) {
	be := binary.BigEndian
	head := be.AppendUint64(be.AppendUint16(append(be.AppendUint32(nil, 0x25609513), 0, 0), command), 1)
	_, err := to.Write(be.AppendUint32(be.AppendUint64(head, uint64(off)), uint32(length)))
	must.OK(t, err)
	_, err = to.Write(payload[:length])
	must.OK(t, err)
}

// startMeter returns a primary's connection to a disk, and the count of the checkpoints that were
// asked for.
func startMeter(t *testing.T, d *slowDisk, maxPause time.Duration) (*Meter, net.Conn, *atomic.Int64) {
	m, due := new(Meter), new(atomic.Int64)
	conn := m.WatchWrites(d)
	_, err := conn.Write(make([]byte, 4)) // the client's flags
	must.OK(t, err)
	m.Start(Options{MaxPause: func() time.Duration { return maxPause }, IsPauseLong: func() bool { return false }, WriteOut: d.writeOut, Due: func() { due.Add(1) }})
	t.Cleanup(func() {
		m.Stop()
		time.Sleep(24 * time.Hour) // of the test's clock, for the last write-out
	})
	return m, conn, due
}

// TestNothingPilesUp: a writer that is faster than the disk gets the disk's rate, and a flush at
// any moment is short.
func TestNothingPilesUp(t *testing.T) {
	for _, rate := range []float64{100 * mib, 500 * mib, 3000 * mib} {
		synctest.Test(t, func(t *testing.T) {
			d := &slowDisk{rate: rate}
			_, conn, _ := startMeter(t, d, 100*time.Millisecond)
			began := time.Now()
			for n := range int64(2000) {
				sendRequest(t, conn, write, n*mib, mib)
				time.Sleep(100 * time.Microsecond)
			}
			if got := 2000 * mib / time.Since(began).Seconds(); got < 0.95*rate {
				t.Errorf("%.0f MiB/s on a disk of %.0f", got/mib, rate/mib)
			}
			// A request is counted before its data have passed, so some more than the window may
			// wait.
			if most, want := float64(d.most.Load()), max(0.02*rate, leastWindow)+4*mib; most > want {
				t.Errorf("disk of %.0f MiB/s: %.0f MiB wait for it, want at most %.0f", rate/mib, most/mib, want/mib)
			}
		})
	}
}

// TestSyncedWritesCostNoSync: the meter adds none for a database.
func TestSyncedWritesCostNoSync(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		d := &slowDisk{rate: 100 * mib}
		_, conn, _ := startMeter(t, d, 100*time.Millisecond)
		for n := range int64(2000) {
			sendRequest(t, conn, write, n*mib, 4096)
			sendRequest(t, conn, flush, 0, 0)
			synctest.Wait()
		}
		if n := d.syncs.Load(); n != 0 {
			t.Errorf("%d syncs", n)
		}
	})
}

// TestOverlaysAskForACheckpoint: once, by the blocks that were written since the last one.
func TestOverlaysAskForACheckpoint(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, conn, due := startMeter(t, &slowDisk{rate: 1000 * mib}, 100*time.Millisecond)
		blocks := limitOverlays(100*time.Millisecond)/blockSize + 1
		want := func(n int64, when string) {
			t.Helper()
			if due.Load() != n {
				t.Errorf("%d checkpoints %s, want %d", due.Load(), when, n)
			}
		}
		for epoch := range int64(2) {
			for n := range 2 * blocks {
				sendRequest(t, conn, write, n%(blocks-1)*mib, 4096)
			}
			want(epoch, "while the same blocks are written again")
			for n := range int64(10) {
				sendRequest(t, conn, write, (blocks+n)*mib, 4096)
			}
			want(epoch+1, "at the limit")
			m.EmptyOverlays()
		}
	})
}

// TestLongPausesStayRare: a VM that sends its whole heap in each checkpoint gets a checkpoint for
// its disks only where it would without a bound.
func TestLongPausesStayRare(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, conn, due := startMeter(t, &slowDisk{rate: 1000 * mib}, 100*time.Millisecond)
		m.mu.Lock()
		m.opts.IsPauseLong = func() bool { return true }
		m.mu.Unlock()
		for n := range int64(mostOverlaid / blockSize) {
			if due.Load() != 0 {
				t.Fatalf("a checkpoint after %d blocks", n)
			}
			sendRequest(t, conn, write, n*mib, 512)
		}
		if due.Load() != 1 {
			t.Errorf("%d checkpoints for full overlays", due.Load())
		}
	})
}

// TestStuckDisk: a write waits for a bounded time, and not at all after Stop, as at a takeover.
func TestStuckDisk(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		m, conn, _ := startMeter(t, &slowDisk{rate: 1000}, 100*time.Millisecond)
		began := time.Now()
		for n := range int64(leastWindow/mib + 1) {
			sendRequest(t, conn, write, n*mib, mib)
		}
		if took := time.Since(began); took != mostStall {
			t.Errorf("the write beyond the window has waited %v, want %v", took, mostStall)
		}
		began = time.Now()
		time.AfterFunc(time.Millisecond, m.Stop)
		sendRequest(t, conn, write, 0, mib)
		if took := time.Since(began); took != time.Millisecond {
			t.Errorf("a write has waited %v", took)
		}
	})
}

// TestSecondaryMayFollow: its bound is that of a checkpoint, or above what the primary has written.
func TestSecondaryMayFollow(t *testing.T) {
	for name, c := range map[string]struct{ writes, length, apart, want int64 }{
		"little":              {8, mib, mib, limitOverlays(100 * time.Millisecond)},
		"beyond the limit":    {300, mib, mib, (300+16)*mib + 2*blockSize},
		"all over a big disk": {800, 4096, 256 * mib, 16*mib + 2*800*blockSize},
	} {
		synctest.Test(t, func(t *testing.T) {
			m, d := new(Meter), &slowDisk{rate: 3000 * mib}
			conn := m.WatchWrites(d)
			_, err := conn.Write(make([]byte, 4)) // the client's flags
			must.OK(t, err)
			m.Start(Options{MaxPause: func() time.Duration { return 100 * time.Millisecond }, IsPauseLong: func() bool { return false }, WriteOut: func() {}})
			for n := range c.writes {
				sendRequest(t, conn, write, n*c.apart, c.length)
			}
			if got := m.BoundOverlays(); got != c.want {
				t.Errorf("%s: %d bytes, want %d", name, got, c.want)
			}
			if m.EmptyOverlays(); m.BoundOverlays() != limitOverlays(100*time.Millisecond) {
				t.Errorf("%s: %d bytes after a checkpoint", name, m.BoundOverlays())
			}
		})
	}
}
