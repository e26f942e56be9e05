// Package coarse lets periodic work of different goroutines share the wake-ups of the process.
//
// Each timer that expires alone wakes two or three threads of an idle Go process. Timers that expire
// together cost about as much as one.
package coarse

import "time"

const (
	// grain is the distance between the moments at which waits end. The link between two hosts looks
	// for silence that often by default, so the daemon is awake at these moments anyway.
	grain = 25 * time.Millisecond
	// Timers do not follow a step of the wall clock, so a wait can end just before its moment. Up
	// to early before it, the next wait counts from that moment all the same.
	early = time.Millisecond
)

// Shorten returns the part of a wait that lasts until the last shared moment within it. A loop that
// waits so keeps the period d, as with a [time.Ticker], while its work takes less than 24 ms. A wait
// that is no multiple of 25 ms stays as it is.
func Shorten(d time.Duration) time.Duration {
	if d <= 0 || d%grain != 0 {
		return d
	}
	return d + early - time.Duration(time.Now().Add(early).UnixNano())%grain
}

// After is [time.After] with a shortened wait.
func After(d time.Duration) <-chan time.Time { return time.After(Shorten(d)) }
