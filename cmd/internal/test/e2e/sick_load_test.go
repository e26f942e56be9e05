package e2e

import (
	"context"
	"sync"
	"testing"
	"time"

	"colod/deploy/lab"
	"colod/deploy/lab/workload/client"
	"colod/internal/test/must"
)

// The second disk of a sick lab. Each write goes to a place that the image has no room for yet.
const (
	sickSet    = 512 << 20
	sickPlaces = 1 << 16
)

// rereader makes synced writes one after the other, and reads each one back.
type rereader struct {
	blocks client.Blocks
	stop   func()

	mu        sync.Mutex
	confirmed []time.Time // by the write's number
	failure   error       // a wrong answer, or a broken connection
}

func newRereader(t *testing.T, l *lab.Lab) *rereader {
	r := &rereader{blocks: newScatterer(t, l, "vdb").blocks, stop: func() {}}
	r.blocks.Set, r.blocks.Places = sickSet, sickPlaces
	t.Cleanup(func() { r.stop() })
	return r
}

func (r *rereader) start() {
	ctx, cancel := context.WithCancel(context.Background())
	var running sync.WaitGroup
	r.stop = func() { cancel(); running.Wait() }
	running.Go(func() {
		var err error
		for ; err == nil; time.Sleep(20 * time.Millisecond) {
			n := int64(len(r.confirmed))
			if err = r.blocks.Scatter(ctx, n, 1, 1); err == nil {
				r.mu.Lock()
				r.confirmed = append(r.confirmed, time.Now())
				r.mu.Unlock()
				err = r.blocks.Check(ctx, n, 1)
			}
		}
		r.mu.Lock()
		defer r.mu.Unlock()
		if ctx.Err() == nil {
			r.failure = err
		}
	})
}

// served is what a client has got in some time.
type served struct {
	writes  int
	rate    float64 // per second
	longest time.Duration
}

// measure returns the service from a moment until now, and ends the test after a wrong answer.
func (r *rereader) measure(t *testing.T, since time.Time) (s served) {
	t.Helper()
	r.mu.Lock()
	defer r.mu.Unlock()
	must.OK(t, r.failure)
	last := since
	for _, at := range r.confirmed {
		if at.After(since) {
			s.writes, s.longest, last = s.writes+1, max(s.longest, at.Sub(last)), at
		}
	}
	s.rate, s.longest = float64(s.writes)/time.Since(since).Seconds(), max(s.longest, time.Since(last))
	return s
}

// measureFor returns the service of the time to come.
func (r *rereader) measureFor(t *testing.T, span time.Duration) served {
	t.Helper()
	began := time.Now()
	time.Sleep(span)
	return r.measure(t, began)
}

// checkAll ends the load, and reads all confirmed writes again.
func (r *rereader) checkAll(t *testing.T) {
	t.Helper()
	r.stop()
	must.OK(t, r.failure)
	ctx, cancel := context.WithTimeout(t.Context(), 3*time.Minute)
	defer cancel()
	must.OK(t, r.blocks.Check(ctx, 0, int64(len(r.confirmed))))
}
