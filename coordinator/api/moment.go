package api

import "time"

// Moment converts t, which time.Now returned in this process, to what the host's present clock
// would have shown then. So ages stay right when the clock is set, as often happens soon after a
// boot.
func Moment(t time.Time) time.Time {
	now := time.Now()
	return afterStep(t, now.Round(0).Sub(t.Round(0))-now.Sub(t))
}

// stepSeen is the smallest step of the clock that counts. It is above the noise between two
// readings of the clocks, and a smaller step matters to nobody.
const stepSeen = time.Second

// afterStep adds to t the step that the clock has made since. It rounds the step, so that each call
// has the same result, and values that contain t do not change.
func afterStep(t time.Time, step time.Duration) time.Time {
	if step.Abs() < stepSeen {
		return t
	}
	return t.Round(0).Add(step.Round(stepSeen))
}
