// Package coarse lets periodic work of different goroutines share the wake-ups of the process.
//
// Each timer that expires alone wakes two or three threads of an idle Go process. Timers that expire
// together cost about as much as one.
package coarse

import "time"

// Rest is the distance between the moments at which an idle daemon is awake. Each QEMU is checked
// that often, so work with this period, or a multiple of it, adds no moment.
const Rest = 200 * time.Millisecond

// grains are the distances between the moments at which waits end. A wait gets the first one of
// which it is a multiple.
var grains = [...]time.Duration{Rest, 500 * time.Millisecond, 25 * time.Millisecond}

// Timers do not follow a step of the wall clock, so a wait can end just before its moment. Up to
// early before it, the next wait counts from that moment all the same.
const early = time.Millisecond

// Shorten returns the part of a wait that lasts until the last shared moment within it. A loop that
// waits so keeps the period d, as with a [time.Ticker], while its work takes less than a grain. A
// wait that is no multiple of 25 ms stays as it is.
func Shorten(d time.Duration) time.Duration {
	for _, grain := range grains {
		if d > 0 && d%grain == 0 {
			return d + early - time.Duration(time.Now().Add(early).UnixNano())%grain
		}
	}
	return d
}

// After is [time.After] with a shortened wait.
func After(d time.Duration) <-chan time.Time { return time.After(Shorten(d)) }
