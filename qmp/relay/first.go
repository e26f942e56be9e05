package relay

import "time"

// This file chooses how the relay sends the first copy, which brings all of a VM's memory to a new
// secondary. The copy is sent in stretches: a short stretch as differences (package differ), which
// are compressed too, a short one as it is, and a long one in the way that was faster.
const (
	shortStretch = 64 << 20
	longStretch  = 16 * shortStretch
	// The stretch that is sent as it is ends early, once it has fallen behind the first stretch by
	// 1/mostLossPart of that stretch's time. On a slow wire it does so within a few MiB.
	mostLossPart = 8
)

// firstCopy finds out which way of sending the first copy is faster. On a slow wire that is by
// compressing it, on a fast wire by leaving it as it is. The zero value is ready to use. It has no
// clock.
type firstCopy struct {
	stretch int // 0 and 1: short ones, 2: the long one
	whole   bool
	begun   bool
	base    uint64 // bytes when the stretch began
	since   time.Duration
	took    [2]time.Duration // the time of each short stretch
}

// next gets how many bytes of the copy have been taken, and the time since its beginning. It
// returns whether the next bytes are sent as they are.
func (f *firstCopy) next(bytes uint64, now time.Duration) (whole bool) {
	if !f.begun {
		f.begun, f.base, f.since = true, bytes, now
	}
	length := uint64(shortStretch)
	if f.stretch == 2 {
		length = longStretch
	}
	isLost := f.stretch == 1 && f.isFarBehind(bytes, now)
	if bytes-f.base < length && !isLost {
		return f.whole
	}
	if f.stretch < 2 {
		f.took[f.stretch] = now - f.since
	}
	f.stretch = (f.stretch + 1) % 3
	f.whole = f.stretch == 1 || f.stretch == 2 && !isLost && f.took[1] < f.took[0]
	f.base, f.since = bytes, now
	return f.whole
}

// isFarBehind compares the present stretch with the pace of the first one.
func (f *firstCopy) isFarBehind(bytes uint64, now time.Duration) bool {
	due := time.Duration(float64(f.took[0]) * float64(bytes-f.base) / shortStretch)
	return now-f.since-due > f.took[0]/mostLossPart
}
