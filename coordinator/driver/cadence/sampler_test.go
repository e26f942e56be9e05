package cadence

import (
	"context"
	"encoding/binary"
	"errors"
	"math"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/platformtest"
	"colod/internal/test/must"
)

const mib = 1 << 20

// countingMemory holds in each page how often it was written.
type countingMemory struct {
	mu      sync.Mutex
	size    int64
	written map[int64]uint64
	cpu     time.Duration
	reads   int

	hasAlarm bool // AwaitCPUTime works
	looks    int  // calls of CPUTime
}

func newMemory(size int64) *countingMemory {
	return &countingMemory{size: size, written: map[int64]uint64{}}
}

func (m *countingMemory) Size() int64 { return m.size }

func (m *countingMemory) countReads() int {
	m.mu.Lock()
	defer m.mu.Unlock()
	return m.reads
}

func (m *countingMemory) CPUTime() time.Duration {
	m.mu.Lock()
	defer m.mu.Unlock()
	m.looks++
	return m.cpu
}

func (m *countingMemory) AwaitCPUTime(ctx context.Context, total, limit time.Duration) error {
	if !m.hasAlarm {
		return errors.ErrUnsupported
	}
	const kernelTick = 4 * time.Millisecond
	for end := time.Now().Add(limit); ctx.Err() == nil && time.Now().Before(end); time.Sleep(min(kernelTick, time.Until(end))) {
		m.mu.Lock()
		used := m.cpu
		m.mu.Unlock()
		if used >= total {
			break
		}
	}
	return nil
}

func (m *countingMemory) Gather(dst []byte, offsets []int64) error {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i, offset := range offsets {
		binary.LittleEndian.PutUint64(dst[i*pageSize+1000:], m.written[offset])
	}
	m.reads += len(offsets)
	return nil
}

// write changes so many bytes from an offset on, in pages that lie stride pages apart.
func (m *countingMemory) write(from, bytes, stride int64) {
	m.mu.Lock()
	defer m.mu.Unlock()
	for i := range bytes / pageSize {
		m.written[(from+i*stride*pageSize)%m.size]++
	}
	m.cpu += 10 * time.Millisecond
}

func readAll(t *testing.T, s *sampler) {
	for read := 0; read < len(s.samples); {
		n, err := s.readBatch()
		must.OK(t, err)
		read += n
	}
}

// TestSamplerEstimatesChanges: the sampler estimates changed memory, whether it is in one piece or
// scattered, in a small VM and in a large one.
func TestSamplerEstimatesChanges(t *testing.T) {
	for _, size := range []int64{256 * mib, 8 << 30} {
		for _, stride := range []int64{1, 3, 97} {
			m := newMemory(size)
			s := newSampler(m, rand.New(rand.NewPCG(1, 1)))
			s.beginEpoch(epoch{number: 1, allowed: 20 * mib})
			readAll(t, s)
			for range 3 { // the same memory counts once
				m.write(100*mib, 5*mib, stride)
				if readAll(t, s); s.isCheckpointDue() {
					t.Errorf("%d MiB, stride %d: due after 5 MiB, with %d samples", size/mib, stride, s.changed)
				}
			}
			m.write(100*mib, 40*mib, stride)
			if readAll(t, s); !s.isCheckpointDue() {
				t.Errorf("%d MiB, stride %d: not due after 40 MiB, with %d samples", size/mib, stride, s.changed)
			}
		}
	}
}

// TestSamplerTellsFreshMemory: a heap counts once for each time that it would be sent without a
// bound, however often the VM goes through it. New memory counts in full.
func TestSamplerTellsFreshMemory(t *testing.T) {
	const turn, horizon, each = 100 * time.Millisecond, 2 * time.Second, 8
	for heap, want := range map[int64]float64{each: 0, 40: 40, 80: 80, 1000: each * float64(horizon/turn)} {
		m := newMemory(1 << 30)
		s := newSampler(m, rand.New(rand.NewPCG(1, 1)))
		for n := range int64(2*horizon/turn) + 1 {
			s.beginEpoch(epoch{number: uint32(n + 1), began: time.Duration(n) * turn, horizon: horizon})
			m.write(n*each%heap*mib, each*mib, 1)
			if readAll(t, s); n == int64(horizon/turn) {
				s.unsent = 0
			}
		}
		if got := s.unsent / mib; math.Abs(got-want) > 0.5 {
			t.Errorf("heap of %d MiB: %.1f MiB are fresh, want %.0f", heap, got, want)
		}
	}
}

// TestPagesAreFreshAfterAForcedCheckpoint: a file that takes the pages of a deleted one would be
// sent without a bound too, if a checkpoint lies between them that the bound has not caused.
func TestPagesAreFreshAfterAForcedCheckpoint(t *testing.T) {
	for reason, want := range map[string]float64{"timer": 5, "manual": 50, "payload": 50} {
		c, m := New(&config.Pair{}, new(platformtest.DataPath)), newMemory(256*mib)
		s := newSampler(m, rand.New(rand.NewPCG(1, 1)))
		for n, ends := range []string{"timer", "timer", "timer", reason} {
			c.SetDetails(api.CheckpointRecord{Reasons: []string{ends}})
			c.Checkpoint(time.Duration(n)*usualInterval/20, 0, ends == "payload", 0)
			s.beginEpoch(*c.watch.epoch.Load())
			s.unsent = 0
			m.write(0, int64(n%2)*50*mib, 1)
			readAll(t, s)
		}
		if got := s.unsent / mib; math.Abs(got-want) > 0.5 {
			t.Errorf("after %s: %.1f MiB are fresh, want %.0f", reason, got, want)
		}
	}
}

// TestSamplerForgetsWhatWasCarried: changes from before a large checkpoint do not cause the next
// one.
func TestSamplerForgetsWhatWasCarried(t *testing.T) {
	m := newMemory(1 << 30)
	s := newSampler(m, rand.New(rand.NewPCG(1, 1)))
	s.beginEpoch(epoch{number: 1, allowed: 20 * mib})
	readAll(t, s)
	m.write(0, 30*mib, 1)
	s.beginEpoch(epoch{number: 2, allowed: 20 * mib, carried: 30 * mib})
	if readAll(t, s); s.changed != 0 {
		t.Errorf("%d samples count", s.changed)
	}
}

// TestSamplerLearnsItsBadLuck: a VM that rewrites just the sampled pages gets one needless
// checkpoint.
func TestSamplerLearnsItsBadLuck(t *testing.T) {
	m := newMemory(1 << 30)
	s := newSampler(m, rand.New(rand.NewPCG(1, 1)))
	needless := 0
	for n := range uint32(20) {
		s.beginEpoch(epoch{number: n + 1, allowed: 8 * mib, carried: 100 << 10})
		for range 2 {
			for _, offset := range s.offsets[:12] {
				m.write(offset, pageSize, 1)
			}
			readAll(t, s)
		}
		if s.isCheckpointDue() {
			needless++
		}
	}
	if needless != 1 {
		t.Errorf("%d needless checkpoints", needless)
	}
}

// TestSamplerTellsRewritingFromNewMemory: the VM writes 12 MiB in each epoch, round and round in
// some memory.
func TestSamplerTellsRewritingFromNewMemory(t *testing.T) {
	for set, want := range map[int64]float64{12: 1, 24: 1, 600: 0} {
		m := newMemory(1 << 30)
		s := newSampler(m, rand.New(rand.NewPCG(1, 1)))
		for n := range int64(10) {
			s.beginEpoch(epoch{number: uint32(n + 1), allowed: 20 * mib, carried: 12 * mib})
			readAll(t, s)
			m.write(n*12%set*mib, 12*mib, 1)
			readAll(t, s)
		}
		if math.Abs(s.rewritten-want) > 0.05 {
			t.Errorf("%d MiB: %.2f are rewritten, want %.0f", set, s.rewritten, want)
		}
	}
}

// TestWatchMemory: a VM that does not run is not read, and a burst is reported once.
func TestWatchMemory(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		m := newMemory(256 * mib)
		var w memoryWatch
		w.epoch.Store(&epoch{number: 7, allowed: 10 * mib})
		due := make(chan uint32, 100)
		go w.run(ctx, m, func(number uint32) { due <- number })
		time.Sleep(time.Second)
		synctest.Wait()
		if m.CPUTime(); m.reads != 0 {
			t.Errorf("%d pages of a guest were read that has not run", m.reads)
		}
		m.write(0, mib, 1)
		time.Sleep(time.Second)
		m.write(0, 50*mib, 1)
		time.Sleep(time.Second)
		if len(due) != 1 || <-due != 7 {
			t.Error("the burst was not reported once, for its epoch")
		}
	})
}

// TestSamplerRests: an idle VM is looked at five times per second, and a load that begins at any
// time of a rest is found within sampleEvery all the same. Without an alarm the sampler does not rest.
func TestSamplerRests(t *testing.T) {
	const ms = time.Millisecond
	for hasAlarm, want := range map[bool]int{true: 5, false: 25} {
		for phase := ms; phase < 200*ms; phase += 22 * ms {
			synctest.Test(t, func(t *testing.T) {
				ctx, cancel := context.WithCancel(t.Context())
				m := newMemory(256 * mib)
				m.hasAlarm, m.cpu = hasAlarm, time.Second
				var w memoryWatch
				w.epoch.Store(&epoch{number: 1, allowed: 10 * mib})
				due, ended := make(chan uint32, 1), make(chan error)
				go func() { ended <- w.run(ctx, m, func(number uint32) { due <- number }) }()
				countLooks := func(after time.Duration) int {
					time.Sleep(after)
					synctest.Wait()
					m.mu.Lock()
					defer m.mu.Unlock()
					return m.looks
				}
				before := countLooks(time.Second + phase)
				if got := countLooks(time.Second) - before; got != want {
					t.Errorf("alarm %v: %d looks in a second, want %d", hasAlarm, got, want)
				}
				for part := range int64(4) { // one processor is busy for sampleEvery
					m.write(part*40*mib, 40*mib, 1)
					countLooks(sampleEvery / 4)
				}
				if len(due) == 0 {
					t.Errorf("alarm %v: a load that began at %v was not found in time", hasAlarm, phase)
				}
				cancel()
				must.OK(t, <-ended)
			})
		}
	}
}

// TestCalmVMIsReadLess: a VM that rewrites the same pages costs a quarter of the reads, and a
// load is still found at the next look.
func TestCalmVMIsReadLess(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		const samples, looks = 512, 20
		m := newMemory(samples * stratum)
		var w memoryWatch
		w.epoch.Store(&epoch{number: 1, allowed: 100 * mib})
		due := make(chan uint32, 1)
		go w.run(ctx, m, func(number uint32) { due <- number })
		look := func(changed int64) (reads int) {
			m.write(0, changed, 1)
			before := m.countReads()
			time.Sleep(sampleEvery)
			synctest.Wait()
			return m.countReads() - before
		}
		for range 2 * calmPart {
			look(2 * mib)
		}
		for range looks {
			if reads := look(2 * mib); reads != samples/calmPart {
				t.Fatalf("%d of %d samples were read", reads, samples)
			}
		}
		if look(200 * mib); len(due) == 0 {
			t.Error("the load was not found")
		}
	})
}

// TestChangesWhileAheadCount: a burst between the VM's RESUME and the secondary's load is for the
// next checkpoint.
func TestChangesWhileAheadCount(t *testing.T) {
	s := &sampler{}
	for _, found := range []int{3, 0, 20} {
		s.beginEpoch(epoch{number: 1})
		s.changed += found
	}
	s.beginEpoch(epoch{number: 2, allowed: 8 * stratum, carried: 3 * stratum, ahead: 2 * sampleEvery})
	if s.changed != 20 || s.excess != 0 || !s.isCheckpointDue() || !s.isSurging() {
		t.Errorf("%d changed, %d in excess, surging: %t", s.changed, s.excess, s.isSurging())
	}
}
