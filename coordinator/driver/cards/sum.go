package cards

import (
	"reflect"
	"slices"

	"colod/compare"
	"colod/internal/util/loghist"
	"colod/netfilter"
	"colod/proxy"
)

// Sum adds up the counters of the data paths of a VM's cards. Role and mode are those of the first
// card whose frames the kernel does not carry by itself (mode pass). So a caller that waits for the
// mode pass waits for all cards.
func Sum(all []proxy.Stats) proxy.Stats {
	s := all[0]
	if len(all) == 1 {
		return s
	}
	s.ByReason, s.Tolerated = map[string]uint64{}, nil
	s.Delay, s.Hold = new(loghist.Hist), new(loghist.Hist)
	for i := range all {
		o := &all[i]
		if s.Mode == netfilter.Pass.String() {
			s.Role, s.Mode = o.Role, o.Mode
		}
		if o.Delay != nil {
			s.Delay.Join(o.Delay)
		}
		if o.Hold != nil {
			s.Hold.Join(o.Hold)
		}
		for r, n := range o.ByReason {
			s.ByReason[r] += n
		}
		s.Budget = max(s.Budget, o.Budget)
		s.Tolerated = slices.Grow(s.Tolerated, len(o.Tolerated))
		for k, t := range o.Tolerated {
			if k == len(s.Tolerated) {
				s.Tolerated = append(s.Tolerated, compare.ToleranceStats{})
			}
			s.Tolerated[k].Uses += t.Uses
			s.Tolerated[k].Bytes += t.Bytes
			s.Tolerated[k].Followed += t.Followed
		}
		// s began as a copy of the first card's counters, so those are not added again.
		if i == 0 {
			continue
		}
		to, from := reflect.ValueOf(&s).Elem(), reflect.ValueOf(o).Elem()
		for f := range to.NumField() {
			if c := to.Field(f); c.CanUint() { // a counter
				c.SetUint(c.Uint() + from.Field(f).Uint())
			}
		}
		s.Rewritten += o.Rewritten
		s.Held += o.Held
		s.CPU += o.CPU
	}
	s.HoldP50, s.HoldP99 = s.Delay.Quantile(0.5), s.Delay.Quantile(0.99)
	return s
}
