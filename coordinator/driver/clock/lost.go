package clock

import (
	"sync/atomic"
	"time"
)

// Loss adds up the pauses of a VM since the clock of its operating system (the guest) was last
// known to be right. That clock does not advance in a pause, so it is behind by the total. The
// total follows the VM from host to host. It is a lower bound, because the pauses just before a
// takeover are not passed on.
type Loss struct{ total atomic.Int64 }

// Add counts a pause of the primary. Those of a secondary do not count, because each checkpoint
// gives it the primary's clock.
func (l *Loss) Add(pause time.Duration) { l.total.Add(int64(pause)) }

// Set replaces the total: on the secondary's host by the primary's total, or by 0 when the guest
// has read the host's clock.
func (l *Loss) Set(total time.Duration) { l.total.Store(int64(max(total, 0))) }

// Total is the time lost since the clock was last known to be right.
func (l *Loss) Total() time.Duration { return time.Duration(l.total.Load()) }
