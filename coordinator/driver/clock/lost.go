package clock

import (
	"sync/atomic"
	"time"
)

// Loss adds up the pauses of a guest whose clock is not being set. The total follows the VM from
// host to host. It is a lower bound, because the pauses just before a takeover are not passed on.
type Loss struct{ total atomic.Int64 }

// Add counts a pause of the primary. Those of a secondary do not count, because each checkpoint
// gives it the primary's clock.
func (l *Loss) Add(pause time.Duration) { l.total.Add(int64(pause)) }

// Set replaces the total: on the secondary's host by the primary's total, or by 0 when the guest
// has read the host's clock.
func (l *Loss) Set(total time.Duration) { l.total.Store(int64(max(total, 0))) }

// Total is the time lost since the clock was last known to be right.
func (l *Loss) Total() time.Duration { return time.Duration(l.total.Load()) }
