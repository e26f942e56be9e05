package metrics

import (
	"maps"
	"sync"
	"time"

	"colod/coordinator/api"
	"colod/internal/util/loghist"
)

// This file keeps the recent history of each VM's figures, for charts. A Snapshot (snapshot.go) is
// the counters of a host and its VMs at one moment.

// Kept is how many points of a VM are kept. At one per second, that is 15 minutes.
const Kept = 900

// Series keeps the latest points of each VM. A point has the rates and quantiles of the interval
// between two snapshots. Safe for use by many goroutines.
type Series struct {
	mu  sync.Mutex
	vms map[string]*series
}

type series struct {
	last   VM
	at     time.Time
	next   uint64
	points []api.Point // a ring once it is full
	spent  []spent
}

// NewSeries makes an empty history.
func NewSeries() *Series { return &Series{vms: map[string]*series{}} }

// Add adds a point for each VM in a snapshot that was taken at now. VMs that the snapshot lacks are
// forgotten.
func (s *Series) Add(now time.Time, n *Snapshot) {
	s.mu.Lock()
	defer s.mu.Unlock()
	seen := map[string]bool{}
	for i := range n.VMs {
		p := &n.VMs[i]
		seen[p.Status.Pair] = true
		sr := s.vms[p.Status.Pair]
		if sr == nil {
			s.vms[p.Status.Pair] = &series{last: *p, at: now, next: 1}
			continue
		}
		if now.Sub(sr.at) > 0 {
			sr.add(now, p)
		}
	}
	maps.DeleteFunc(s.vms, func(name string, _ *series) bool { return !seen[name] })
}

func (s *series) add(now time.Time, p *VM) {
	sec := now.Sub(s.at).Seconds()
	was := &s.last
	rate := func(now, before uint64) float64 { return float64(grown(now, before)) / sec }
	counted, before := &p.Traffic, &was.Traffic
	delay, hold, stop := since(counted.Delay, before.Delay), since(counted.Hold, before.Hold), p.Took.Stop.Since(&was.Took.Stop)
	pt := api.Point{
		ID: s.next, Time: now, State: p.Status.State, Role: p.Status.Role,
		Frames: rate(counted.ReleasedFrames, before.ReleasedFrames), Bytes: rate(counted.ReleasedBytes, before.ReleasedBytes),
		Mirrored: rate(counted.Mirrored, before.Mirrored), LinkIn: rate(counted.LinkIn, before.LinkIn), LinkOut: rate(counted.LinkOut, before.LinkOut),
		StateRate: rate(p.Status.Checkpoints.Bytes, was.Status.Checkpoints.Bytes),
		DelayP50:  us(delay.Quantile(0.5)), DelayP99: us(delay.Quantile(0.99)),
		HoldP50: us(hold.Quantile(0.5)), HoldP99: us(hold.Quantile(0.99)),
		StopP50: us(stop.Quantile(0.5)) / 1000, StopMax: us(stop.Max) / 1000,
		Held: counted.Held, Checkpoints: grown(p.Status.Checkpoints.Count, was.Status.Checkpoints.Count),
	}
	for r, n := range p.Status.Divergences.ByReason {
		if d := grown(n, was.Status.Divergences.ByReason[r]); d > 0 {
			if pt.ByReason == nil {
				pt.ByReason = map[string]uint64{}
			}
			pt.ByReason[r] = d
			pt.Divergences += d
		}
	}
	if len(s.points) < Kept {
		s.points = append(s.points, pt)
	} else {
		s.points[int((s.next-1)%Kept)] = pt
	}
	s.addSpent(now.Sub(s.at), p)
	s.last, s.at = *p, now
	s.next++
}

// After returns the points of a VM whose ID is above after, oldest first, and whether the VM is
// known. An ID that was never given out must come from an earlier colod, so all points are returned
// for it.
func (s *Series) After(vm string, after uint64) ([]api.Point, bool) {
	s.mu.Lock()
	defer s.mu.Unlock()
	sr := s.vms[vm]
	if sr == nil {
		return nil, false
	}
	if after >= sr.next {
		after = 0
	}
	points := []api.Point{}
	first := max(after+1, sr.next-uint64(len(sr.points)))
	for id := first; id < sr.next; id++ {
		points = append(points, sr.points[int((id-1)%Kept)])
	}
	return points, true
}

// grown returns by how much a counter has grown. A counter that has shrunk has restarted from 0.
func grown(now, before uint64) uint64 {
	if now < before {
		return now
	}
	return now - before
}

func since(now, before *loghist.Hist) loghist.Hist {
	switch {
	case now == nil:
		return loghist.Hist{}
	case before == nil:
		return *now
	}
	return now.Since(before)
}

func us(d time.Duration) float64 { return float64(d.Nanoseconds()) / 1000 }
