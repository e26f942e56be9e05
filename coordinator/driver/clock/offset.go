package clock

import (
	"context"
	"fmt"
	"time"

	"colod/internal/fallback"
)

// This file decides how much of a guest's lag may be corrected. The guest is the operating system
// inside the VM, and the lag is how far its clock is behind the host's. Pauses of the VM cause such
// a lag. A prompt agent reads and sets the clock at the same moment (clock.go).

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
		// The guest is far ahead, which no pause can cause.
		o.size = lag
	case lag <= most:
		// Pauses explain the whole lag.
		o.size = 0
	case lag-o.size > most || lag-o.size < -slack:
		// The earlier offset no longer fits the measurement, so it is computed again.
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
	// Round(0) drops the monotonic reading, so step is by how much the host's clock was set.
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
