package roster

import (
	"cmp"
	"fmt"
	"math"
	"sync"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/pair"
)

// OrderPatience is how long VMs wait for an earlier one that does not start, beside the delays. A
// host may have to wait 30 s for the other one first. Tests have less.
var OrderPatience = 2 * time.Minute

// startOrder is what the VMs wait for after a power cut.
type startOrder struct {
	mu      sync.Mutex
	began   time.Time            // when the witness answered first, because no VM can start before
	started map[string]time.Time // by pair
}

// ExplainStartOrder says for which VM the automatic start of p waits, or returns "".
func (r *Roster) ExplainStartOrder(p *config.Pair) string {
	rank := func(p *config.Pair) int { return cmp.Or(p.Start.Order, math.MaxInt) }
	var earlier []*config.Pair
	limit, pairs := OrderPatience, r.Applied().Pairs
	for i := range pairs {
		if o := &pairs[i]; o.Name != p.Name && rank(o) < rank(p) {
			earlier, limit = append(earlier, o), limit+o.Start.Delay.D()
		}
	}
	st := &r.startOrder
	st.mu.Lock()
	defer st.mu.Unlock()
	if st.began.IsZero() {
		st.began, st.started = time.Now(), map[string]time.Time{}
	}
	if time.Since(st.began) > limit {
		return ""
	}
	why := ""
	for _, o := range earlier { // all of them, so that each start is seen when it happens
		if st.started[o.Name].IsZero() {
			st.started[o.Name] = r.findStart(o.Name)
		}
		if at := st.started[o.Name]; at.IsZero() || time.Since(at) < o.Start.Delay.D() {
			why = cmp.Or(why, fmt.Sprintf("it starts after %s (start.order), or at once with colod start %s", o.Name, p.Name))
		}
	}
	return why
}

// findStart returns since when a VM runs on any host, or the zero time. One that was shut down on
// purpose is not waited for, and counts as started long ago.
func (r *Roster) findStart(name string) (at time.Time) {
	switch d := r.Driver(name); {
	case d == nil:
	case d.LastRecord().Ended:
		return time.Unix(0, 0)
	case d.VM() != nil && d.Role() == pair.Speaker:
		return time.Now()
	}
	r.daemon.WithStatuses(name, func(byHost map[string][]byte) {
		for _, body := range byHost {
			msg, _ := pair.DecodeMessage(pair.Status{}.Kind(), body) // the driver has logged an error
			if s, is := msg.(pair.Status); is && s.Role == pair.Speaker && s.AgeMS > 0 {
				at = time.Now().Add(-time.Duration(s.AgeMS) * time.Millisecond)
			}
		}
	})
	return at
}
