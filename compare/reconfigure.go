package compare

import "time"

// SetHoldMax replaces Config.HoldMax.
func (e *Engine) SetHoldMax(d time.Duration) { e.cfg.HoldMax, e.holdMax = d, int64(d) }
