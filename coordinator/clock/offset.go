package clock

import (
	"context"
	"fmt"
	"time"

	"colod/internal/fallback"
)

// slack is how far a clock may be off without a known pause. It covers those around a takeover or a restart of colod.
const slack = 30 * time.Second

// offset is the part of a guest's lag that no pause explains. Either clock may be the wrong one, and a
// step forward cannot be taken back, so it is reported and left alone.
type offset struct {
	size      time.Duration // below 0 if the guest is ahead
	owed      time.Duration // explained by pauses, and not given back yet
	measured  time.Time
	hasMisled bool // the host's time has once put the guest forward by more than pauses explain
}

// split takes a measured lag, and the pauses since the last one. It returns the lag that is to be corrected.
func (o *offset) split(lag, paused time.Duration) time.Duration {
	owed := o.owed + paused
	most := owed + owed/2 + slack // QEMU does not tell of the whole pause
	switch {
	case lag < -slack:
		o.size = lag
	case lag <= most:
		o.size = 0
	case lag-o.size > most || lag-o.size < -slack:
		o.size = lag - owed
	}
	o.owed, o.measured = max(lag-o.size, 0), time.Now()
	return lag - o.size
}

// takeFollowed is split for a guest that has got the host's time unseen, by this step forward.
func (o *offset) takeFollowed(lag, step, paused time.Duration) {
	owed := o.owed + paused
	o.hasMisled = o.hasMisled || step > owed+owed/2+slack // such as after the guest's own time service has corrected it
	o.split(lag-step, 0)
}

// trustsHost reports whether the guest may get the host's time unseen: they agreed, and the host's clock was not set since.
func (o *offset) trustsHost(now time.Time) bool {
	step := now.Round(0).Sub(o.measured.Round(0)) - now.Sub(o.measured)
	return o.size == 0 && !o.hasMisled && !o.measured.IsZero() && step.Abs() < time.Second
}

func (o *offset) report(ctx context.Context) {
	switch size := o.size.Round(time.Second); {
	case size > 0:
		fallback.ClocksDiffer.Report(ctx, fmt.Sprintf("it is %s behind", size))
	case size < 0:
		fallback.ClocksDiffer.Report(ctx, fmt.Sprintf("it is %s ahead", -size))
	default:
		fallback.ClocksDiffer.Clear(ctx)
	}
}
