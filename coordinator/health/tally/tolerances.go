package tally

import (
	"sync"

	"colod/compare"
	"colod/coordinator/api"
	"colod/coordinator/config"
)

// A tolerance is a configured rule that declares a difference between the output of a VM's two
// copies harmless, such as the time in a Date header. Any other difference is a divergence, and
// causes a checkpoint. The comparison engine is package compare.

// Tolerances count the uses of a VM's tolerances since colod started. The comparison engine cannot
// do that, because it lives only as long as one protection. The zero value counts nothing until
// Init.
type Tolerances struct {
	mu     sync.Mutex
	All    []api.ToleranceUses
	byName map[string]int
}

// Init sets the rules. A rule whose name was there before keeps its counts.
func (c *Tolerances) Init(rules []config.Tolerance) {
	c.mu.Lock()
	defer c.mu.Unlock()
	counted, places := c.All, c.byName
	c.All, c.byName = make([]api.ToleranceUses, len(rules)), make(map[string]int, len(rules))
	for i := range rules {
		if at, ok := places[rules[i].Name]; ok {
			c.All[i] = counted[at]
		}
		c.All[i].Name = rules[i].Name
		c.byName[rules[i].Name] = i
	}
}

// Used counts one use, on the data path's thread.
func (c *Tolerances) Used(t compare.Tolerated) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if t.Rule < 0 || t.Rule >= len(c.All) {
		return
	}
	c.All[t.Rule].Uses++
	c.All[t.Rule].Bytes += uint64(t.Bytes)
}

// Blamed counts a divergence that followed what a rule had hidden.
func (c *Tolerances) Blamed(rule string) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if i, ok := c.byName[rule]; ok {
		c.All[i].Followed++
	}
}

// Uses are the counters, in the order of the rules.
func (c *Tolerances) Uses() []api.ToleranceUses {
	c.mu.Lock()
	defer c.mu.Unlock()
	return append([]api.ToleranceUses{}, c.All...)
}
