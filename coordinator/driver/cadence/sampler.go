package cadence

import (
	"context"
	"hash/maphash"
	"math/rand/v2"
	"sync/atomic"
	"time"

	"colod/internal/util/coarse"
)

// The size of a checkpoint is known only afterwards, and QEMU does not report changed memory during
// COLO. So a VM that suddenly reads a large file would pile up changed memory for a whole interval.
// The sampler notices that in time: it reads one page of each MiB of the VM's memory in turns, and
// counts those that changed.
//
// The "bound" is checkpoint.max_pause. colod keeps pauses within the bound by taking additional
// checkpoints, and package pace limits how much of the VM's time those may cost. So the sampler
// also estimates how much of the changed memory would have been sent without them (weighChange). A
// "look" is the reading that the sampler does each time it wakes.
const (
	pageSize = 4096
	// stratum is the memory that one sampled page stands for.
	stratum = 1 << 20
	// leastSamples is the fewest changed samples that cause a checkpoint. Fewer are chance.
	leastSamples = 6
	// A page counts as rewritten if it had changed in one of the recentEpochs before, or when it
	// was read before. The share of such pages is an average over about recentChanges.
	recentEpochs  = 2
	recentChanges = 8
	// batchPages are read with one system call.
	batchPages = 64

	// The sampler wakes every sampleEvery, and works for sampleMost at most: 5 % of a processor. A
	// VM that does not run changes nothing, so it also works for at most one part in vmPart of
	// QEMU's processor time.
	sampleEvery = 40 * time.Millisecond
	sampleMost  = 2 * time.Millisecond
	vmPart      = 8
	// The sampler stops early when one part in calmPart of the samples in a row has shown nothing
	// new. The order is random, so a load of 20 MiB escapes that in 3 of 1,000 tries, and only
	// until the next look.
	calmPart = 4
	// While QEMU uses less than restBudget of processor time in coarse.Rest, the sampler looks only
	// that often. An alarm ends the wait as soon as QEMU has used restBudget, so a sudden load has
	// done less work by then than it can do in sampleEvery. restBudget earns the credit of one look.
	restBudget = sampleMost * vmPart
)

// Memory is the primary's main memory.
type Memory interface {
	Size() int64
	// Gather fills dst with pieces of equal length, one from each offset.
	Gather(dst []byte, offsets []int64) error
	// CPUTime is the processor time that QEMU has used.
	CPUTime() time.Duration
	// AwaitCPUTime returns when QEMU's processor time has reached total, when limit has passed, or
	// when ctx ends. It may return earlier. It returns an error at once if it cannot wait so.
	AwaitCPUTime(ctx context.Context, total, limit time.Duration) error
}

// epoch is the time from one checkpoint to the next, as Cadence describes it to the sampler.
type epoch struct {
	number  uint32 // counts checkpoints, from 1
	allowed uint64 // changed memory at which the next checkpoint is due, in bytes
	carried uint64 // bytes that the checkpoint at its beginning carried

	began time.Duration // for how long the VM had run in all before this epoch
	// for how long the VM had run in this epoch when the secondary had loaded that checkpoint
	ahead   time.Duration
	horizon time.Duration // for how long the VM would run without a bound
	// Number of the newest epoch that ended with a checkpoint which would have come without a bound
	// too, such as for a divergence.
	forced uint32
}

// sample is what is known of one page.
type sample struct {
	hash    uint32
	read    uint32 // number of the epoch in which it was read last; 0: never
	changed uint32 // number of the newest epoch in which it was found changed
	counted uint32 // the same, but only for changes that are taken to have happened in that epoch
	fresh   bool   // it was found changed when it was read last

	changedAt time.Duration // epoch.began of the epoch in the field changed
}

// sampler estimates how much memory the VM has changed since the last checkpoint.
type sampler struct {
	memory  Memory
	offsets []int64 // in random order, so that any part of a turn covers all of the memory
	samples []sample
	next    int
	seed    maphash.Seed
	buffer  [batchPages * pageSize]byte

	epoch   epoch
	changed int     // changed samples in this epoch
	before  [16]int // the value of changed before each of the last looks, the newest first
	// samples in a row that were read again in this epoch, without their first change in it
	calm int
	// excess is how many more samples changed lately than the checkpoints justified. The sampled
	// pages stay the same, so some VMs hit more of them than their share.
	excess    int
	rewritten float64 // share of the changes that hit recently changed pages
	unsent    float64 // see pace.Details.Fresh; bytes since it was last taken
}

func newSampler(m Memory, random *rand.Rand) *sampler {
	s := &sampler{memory: m, seed: maphash.MakeSeed(), samples: make([]sample, m.Size()/stratum)}
	for _, n := range random.Perm(len(s.samples)) {
		s.offsets = append(s.offsets, int64(n)*stratum+random.Int64N(stratum/pageSize)*pageSize)
	}
	return s
}

// beginEpoch is called before each look at the memory. If e is a new epoch, it restarts the count
// of changed samples.
//
// The sampler learns of a new epoch only when the checkpoint has ended, but the VM may have resumed
// e.ahead earlier. The changes that the looks have found in that time belong to the new epoch. The
// rest of the count, old, is compared with what the checkpoint really carried. If old is higher,
// the difference becomes the excess, which raises the threshold for the next checkpoints. The
// excess shrinks by an eighth per epoch.
func (s *sampler) beginEpoch(e epoch) {
	if e.number != s.epoch.number {
		old := s.changed // what the VM has changed since it resumed is for the next checkpoint
		if looks := min(int(e.ahead/sampleEvery), len(s.before)); looks > 0 {
			old = s.before[looks-1]
		}
		s.excess = max(s.excess*7/8, old-int(e.carried/stratum))
		s.epoch, s.changed = e, s.changed-old
		clear(s.before[:])
	}
	copy(s.before[1:], s.before[:])
	s.before[0] = s.changed
}

// readBatch reads the next samples, and returns how many.
func (s *sampler) readBatch() (int, error) {
	offsets := s.offsets[s.next:min(s.next+batchPages, len(s.offsets))]
	if err := s.memory.Gather(s.buffer[:len(offsets)*pageSize], offsets); err != nil {
		return 0, err
	}
	// A page that was read last before the checkpoint may have changed before it, too. After a
	// large checkpoint many have, so they do not count. The interval is short then anyway.
	strict := s.epoch.carried > s.epoch.allowed/4
	for i := range offsets {
		p := &s.samples[s.next+i]
		hash := uint32(maphash.Bytes(s.seed, s.buffer[i*pageSize:][:pageSize]))
		changed := p.read != 0 && hash != p.hash
		// A page shows something new if this is its first read, or its first counted change, in
		// this epoch.
		if s.calm++; p.read != s.epoch.number || changed && p.counted != s.epoch.number {
			s.calm = 0
		}
		if changed {
			s.noteChange(p, p.read == s.epoch.number || !strict)
		}
		p.hash, p.read, p.fresh = hash, s.epoch.number, changed
	}
	s.next = (s.next + len(offsets)) % len(s.offsets)
	return len(offsets), nil
}

func (s *sampler) noteChange(p *sample, ofThisEpoch bool) {
	now := s.epoch.number
	if p.changed != now {
		s.rewritten -= s.rewritten / recentChanges
		if p.fresh || p.changed != 0 && now-p.changed <= recentEpochs {
			s.rewritten += 1.0 / recentChanges
		}
		s.unsent += stratum * s.weighChange(p)
		p.changed, p.changedAt = now, s.epoch.began
	}
	if ofThisEpoch && p.counted != now {
		p.counted = now
		s.changed++
	}
}

// weighChange returns how likely it is that a page's first change in this epoch would have been
// sent without a bound too. That is so if a checkpoint would have come since its last change.
//
// A page that also changed in the previous epoch counts as 0. Otherwise the page counts as 1 if it
// has never changed, or if a checkpoint that the bound did not cause has come since. Any other page
// counts by the age of its last change: with a horizon of 10 s, an age of 2 s gives 0.2.
func (s *sampler) weighChange(p *sample) float64 {
	switch {
	case p.changed != 0 && p.changed+1 == s.epoch.number:
		return 0
	case p.changed <= s.epoch.forced:
		return 1
	}
	return min(float64(s.epoch.began-p.changedAt)/float64(max(s.epoch.horizon, 1)), 1)
}

func (s *sampler) isCheckpointDue() bool {
	return s.changed >= max(int(s.epoch.allowed/stratum), leastSamples)+s.excess
}

// isSurging reports whether half of the epoch's changes came in about the time of one checkpoint.
func (s *sampler) isSurging() bool { return s.changed >= 2*s.before[1] }

// memoryWatch is what the pair machine's goroutine and the sampler's goroutine share.
type memoryWatch struct {
	epoch     atomic.Pointer[epoch] // nil before the first checkpoint
	surge     atomic.Uint32         // the newest epoch that a sudden load has ended
	rewritten atomic.Int32          // percent
	fresh     atomic.Uint64         // see pace.Details.Fresh; Cadence takes it at each checkpoint
}

// run samples until ctx ends, and calls due with an epoch's number when that epoch should end.
func (w *memoryWatch) run(ctx context.Context, m Memory, due func(number uint32)) error {
	s := newSampler(m, rand.New(rand.NewPCG(rand.Uint64(), 0)))
	tick := time.NewTicker(sampleEvery)
	defer tick.Stop()
	// the first credit comes from all of QEMU's time so far, for the first pass over the memory
	var used, credit time.Duration
	var reported uint32
	isIdle, looked := false, time.Now()
	for {
		if isIdle && m.AwaitCPUTime(ctx, used+restBudget, coarse.Shorten(coarse.Rest)) == nil {
			// The looks that were left out have found nothing.
			for range min(int(time.Since(looked)/sampleEvery), len(s.before)) - 1 {
				s.beginEpoch(s.epoch)
			}
			tick.Reset(sampleEvery)
		} else {
			select {
			case <-ctx.Done():
			case <-tick.C:
			}
		}
		if ctx.Err() != nil {
			return nil
		}
		e := w.epoch.Load()
		if e == nil {
			continue
		}
		s.beginEpoch(*e)
		now := m.CPUTime()
		began := time.Now()
		isIdle = float64(now-used)/float64(restBudget) < min(float64(began.Sub(looked))/float64(coarse.Rest), 1)
		credit, used, looked = min(credit+(now-used)/vmPart, time.Second), now, began
		s.calm = 0
		// This is one "look". It ends when all samples are read, when enough samples in a row have
		// shown nothing new, or when its time is used up. credit is the time that the sampler may
		// still spend.
		for read := 0; read < len(s.samples) && calmPart*s.calm < len(s.samples) && time.Since(began) < min(credit, sampleMost); {
			n, err := s.readBatch()
			if err != nil {
				return err
			}
			read += n
		}
		// more is time in which this thread did not run
		credit -= min(time.Since(began), 2*sampleMost)
		// Once each sample has been read, credit is no longer saved up beyond one look.
		if s.samples[len(s.samples)-1].read != 0 {
			credit = min(credit, sampleMost)
		} else if credit > 0 {
			isIdle = false // the first pass has saved up credit
		}
		w.rewritten.Store(int32(100*s.rewritten + 0.5))
		w.fresh.Add(uint64(s.unsent))
		s.unsent = 0
		if reported != e.number && s.isCheckpointDue() {
			if reported = e.number; s.isSurging() {
				w.surge.Store(e.number)
			}
			due(e.number)
		}
	}
}
