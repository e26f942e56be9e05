package clock

import (
	"context"
	"fmt"
	"time"

	"colod/internal/fallback"
)

// slack is how far a clock may be off without a known pause. It covers the unknown pauses around a
// takeover or a restart of colod.
const slack = 30 * time.Second

// offset is the part of a guest's lag that no pause explains. Either the guest's or the host's
// clock may be wrong, and a step forward cannot be taken back. So the offset is reported, and not
// corrected.
type offset struct {
	size      time.Duration // below 0 if the guest is ahead
	owed      time.Duration // the lag that pauses explain, and that is not corrected yet
	measured  time.Time
	hasMisled bool // the host's time has once put the guest forward by more than pauses explain
}

// split divides a measured lag into the offset and the part that pauses explain. paused is the time
// lost in pauses since the last measurement. It returns the part that is to be corrected.
func (o *offset) split(lag, paused time.Duration) time.Duration {
	owed := o.owed + paused
	most := owed + owed/2 + slack // QEMU does not report the whole pause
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

// takeFollowed is split for a guest whose clock a prompt agent has already set to the host's time,
// by this step forward.
func (o *offset) takeFollowed(lag, step, paused time.Duration) {
	owed := o.owed + paused
	// such as after the guest's own time service has corrected it
	o.hasMisled = o.hasMisled || step > owed+owed/2+slack
	o.split(lag-step, 0)
}

// trustsHost reports whether the guest's clock may be set to the host's time without a measurement
// first. That needs that the two clocks agreed, that the host's clock was not set since, and that
// it has never put the guest too far forward.
func (o *offset) trustsHost(now time.Time) bool {
	step := now.Round(0).Sub(o.measured.Round(0)) - now.Sub(o.measured)
	clocksAgreed := o.size == 0 && !o.hasMisled && !o.measured.IsZero()
	return clocksAgreed && step.Abs() < time.Second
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
