package pair

import "time"

// SetIdleInterval changes Config.IdleInterval, for an idle and a busy VM alike.
//
// Deprecated: Use [Machine.SetIntervals].
func (m *Machine) SetIdleInterval(d time.Duration) { m.SetIntervals(d, 0) }
