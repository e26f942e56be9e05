package roster

import (
	"cmp"
	"fmt"
	"math"
	"sync"
	"time"

	"colod/coordinator/config"
	"colod/coordinator/pair"
	"colod/coordinator/trial"
)

// This file orders the automatic starts of VMs, as after a power cut, by the keys start.order and
// start.delay.

// OrderPatience is how long VMs wait for an earlier VM that does not start, in addition to the
// configured delays. It allows for the 30 s that a host may first have to wait for the other host.
// Tests shorten it.
var OrderPatience = 2 * time.Minute

// startOrder records when the VMs were started, so that later VMs can wait for earlier ones.
type startOrder struct {
	mu      sync.Mutex
	began   time.Time            // the witness's first answer; no VM can start before it
	started map[string]time.Time // by VM
}

// ExplainStartOrder says for which VM the automatic start of p waits, or returns "".
func (r *Roster) ExplainStartOrder(p *config.Pair) string {
	if trial.Is(p.Name) { // a trial's VM has no settings
		return ""
	}
	// A VM without start.order starts after all VMs that have one.
	rank := func(p *config.Pair) int { return cmp.Or(p.Start.Order, math.MaxInt) }
	var earlier []*config.Pair
	limit, vms := OrderPatience, r.Applied().Pairs
	for i := range vms {
		if o := &vms[i]; o.Name != p.Name && rank(o) < rank(p) {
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
	// Visit all earlier VMs, so that each start is noted when it happens.
	for _, o := range earlier {
		if st.started[o.Name].IsZero() {
			st.started[o.Name] = r.findStart(o.Name)
		}
		if at := st.started[o.Name]; at.IsZero() || time.Since(at) < o.Start.Delay.D() {
			why = cmp.Or(why, fmt.Sprintf("it starts after %s (start.order), or at once with colod start %s", o.Name, p.Name))
		}
	}
	return why
}

// findStart returns since when a VM runs on any host, or the zero time. A VM that was shut down on
// purpose counts as started long ago, so that no other VM waits for it.
func (r *Roster) findStart(name string) (at time.Time) {
	switch d := r.Driver(name); {
	case d == nil:
	case d.LastRecord().Ended:
		return time.Unix(0, 0)
	case d.QEMU() != nil && d.Role() == pair.Primary:
		return time.Now()
	}
	r.peers.WithStatuses(name, func(byHost map[string][]byte) {
		for _, body := range byHost {
			// Ignore an error, because the driver has logged it.
			msg, _ := pair.DecodeMessage(pair.Status{}.Kind(), body)
			if s, is := msg.(pair.Status); is && s.Role == pair.Primary && s.AgeMS > 0 {
				at = time.Now().Add(-time.Duration(s.AgeMS) * time.Millisecond)
			}
		}
	})
	return at
}
