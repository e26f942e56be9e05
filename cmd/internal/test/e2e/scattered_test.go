package e2e

import (
	"context"
	"encoding/json"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/internal/test/must"
)

// scatteredDisk has enough regions that the activity log begins to log extents while most of them
// are unwritten. It stays sparse.
var scatteredDisk = lab.Disk{Size: "128M", Kind: "replicated"}

const (
	scatteredSet    = 128 << 20
	scatteredPlaces = 1024
	scatteredBatch  = 32 // writes that are confirmed together
	scatteredJobs   = 4
)

// directDisk is for a scatterer that rarely syncs, so that most of its writes are confirmed before
// the other host has them.
var directDisk = lab.Disk{Size: "4M", Kind: "replicated"}

const (
	directSet   = 4 << 20
	directBatch = 128
	directJobs  = 2
)

// scatterer writes to a scatteredDisk as a database does: synced blocks of 4 KiB all over it. It
// rests from check until the next start, so that no new write covers a difference between the
// images.
type scatterer struct {
	blocks    client.Blocks
	batch     int64
	write     func(ctx context.Context, first int64) error // one batch
	confirmed atomic.Int64
	stop      func()
	failure   atomic.Pointer[error] // that has ended the writes since start
}

func newScatterer(t *testing.T, l *lab.Lab, disk string) *scatterer {
	dial := func(ctx context.Context, port int) (net.Conn, error) {
		c, err := l.DialVM(ctx, port)
		if err == nil {
			_ = c.(*net.TCPConn).SetLinger(0) // a request that was given up must not arrive after later ones
		}
		return c, err
	}
	s := &scatterer{blocks: client.Blocks{Dial: dial, Disk: disk, Set: scatteredSet, Places: scatteredPlaces}, stop: func() {}}
	s.batch, s.write = scatteredBatch, func(ctx context.Context, first int64) error {
		return s.blocks.Scatter(ctx, first, s.batch, scatteredJobs)
	}
	t.Cleanup(func() { s.stop() })
	return s
}

// newDirectWriter returns a scatterer for a directDisk. Its jobs sync only at the end of a batch.
func newDirectWriter(t *testing.T, l *lab.Lab, disk string) *scatterer {
	s := newScatterer(t, l, disk)
	s.blocks.Set = directSet
	s.batch, s.write = directBatch, func(ctx context.Context, first int64) error {
		return s.blocks.ScatterUnsynced(ctx, first, s.batch, directJobs)
	}
	return s
}

// start writes until check, or until the VM is lost.
func (s *scatterer) start() {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	s.stop = func() { cancel(); running.Wait() }
	s.failure.Store(nil)
	running.Go(func() {
		for {
			if err := s.write(ctx, s.confirmed.Load()); err != nil {
				s.failure.Store(&err)
				return
			}
			s.confirmed.Add(s.batch)
		}
	})
}

// startAndSpread returns when the writes have reached so many regions that extents are logged.
func (s *scatterer) startAndSpread(t *testing.T) {
	t.Helper()
	want, end := s.confirmed.Load()+3*scatteredBatch, time.Now().Add(3*time.Minute)
	for s.start(); s.confirmed.Load() < want; time.Sleep(10 * time.Millisecond) {
		if err := s.failure.Load(); err != nil {
			t.Fatal(*err)
		}
		if time.Now().After(end) {
			t.Fatal("the scattered writes are not confirmed")
		}
	}
}

// check ends the writes, and the test if a confirmed one is lost. The VM must be serving. The
// places of the batch that was under way may hold anything.
func (s *scatterer) check(t *testing.T) {
	t.Helper()
	s.stop()
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	end := s.confirmed.Load()
	first := max(end+s.batch-scatteredPlaces, 0)
	must.OK(t, s.blocks.Check(ctx, first, end-first))
}

// wantEqualImages compares all data of a protected VM's disks.
func wantEqualImages(t *testing.T, l *lab.Lab) {
	t.Helper()
	var v api.DisksVerified
	out, errs, _ := colod(t, "disk", "verify", "--json", "--rate", "1G", "--socket", l.Socket(status(t, l).Speaker))
	if err := json.Unmarshal([]byte(out), &v); err != nil || !v.Equal {
		t.Fatalf("disk verify: %v: %s%s", err, out, errs)
	}
}
