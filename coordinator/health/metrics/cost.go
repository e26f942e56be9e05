package metrics

import (
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
)

// This file works out what protection costs a VM: the time for which checkpoints pause it or hold
// its output, and the bytes between the hosts. An interval is the time between two samples of the
// metrics, about a second (series.go).

// costPoints is how many intervals a cost is the average of.
const costPoints = 60

// spent is what protection has cost a VM in one interval.
type spent struct {
	length, paused, waiting time.Duration
	checkpoints, wire       uint64
}

// addSpent records the cost of one more interval. Only intervals of the current protection count,
// without the first copy.
func (s *series) addSpent(length time.Duration, p *VM) {
	was := &s.last
	if !isProtectedPrimary(p.Status) || !isProtectedPrimary(was.Status) {
		s.spent = nil
		return
	}
	s.spent = append(s.spent[max(0, len(s.spent)-costPoints+1):], spent{
		length: length, paused: max(0, p.Took.Stop.Sum-was.Took.Stop.Sum), waiting: max(0, p.Took.Delay.Sum-was.Took.Delay.Sum),
		checkpoints: grown(p.Status.Checkpoints.Count, was.Status.Checkpoints.Count),
		wire: grown(p.Traffic.LinkIn+p.Traffic.LinkOut, was.Traffic.LinkIn+was.Traffic.LinkOut) +
			grown(p.Status.Checkpoints.Bytes, was.Status.Checkpoints.Bytes) + grown(diskBytes(p.Status), diskBytes(was.Status)),
	})
}

func isProtectedPrimary(st *api.PairStatus) bool {
	return st.Protected() && st.Role == pair.Primary.String()
}

func diskBytes(st *api.PairStatus) uint64 {
	if st.Disks == nil {
		return 0
	}
	return st.Disks.Out + st.Disks.In
}

// Cost returns what protection has cost a VM in the last minute; nil unless the VM is protected and
// its primary runs on this host.
func (s *Series) Cost(vm string) *api.Cost {
	s.mu.Lock()
	defer s.mu.Unlock()
	sr := s.vms[vm]
	if sr == nil || len(sr.spent) == 0 {
		return nil
	}
	var sum spent
	for _, x := range sr.spent {
		sum = spent{sum.length + x.length, sum.paused + x.paused, sum.waiting + x.waiting, sum.checkpoints + x.checkpoints, sum.wire + x.wire}
	}
	sec := sum.length.Seconds()
	return &api.Cost{
		Seconds: len(sr.spent), Paused: min(1, sum.paused.Seconds()/sec), Waiting: min(1, sum.waiting.Seconds()/sec),
		Checkpoints: float64(sum.checkpoints) / sec, Wire: float64(sum.wire) / sec,
	}
}
