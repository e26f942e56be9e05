package diskflow

import "time"

// This file describes the disk requests that the other host has not answered, and says how long a
// healthy disk may take for them. colod uses both to decide that a secondary is too slow.

// Backlog is what the other host's disk owes a VM at one moment, and what it has done since the
// replication began. Requests are named by their numbers, and 0 is none.
type Backlog struct {
	Oldest      uint64 // the oldest unanswered request
	OldestWrite uint64 // the oldest unanswered write of a size that a VM can send at once
	IsFlushing  bool   // an unanswered request is a flush
	// IsUnlogging says that a write waits until both hosts have given up the activity log, which
	// ends soon.
	IsUnlogging bool

	Answers uint64 // answers to writes and flushes. A backup also asks where the holes are, and the VM does not wait for that
	Bytes   uint64 // bytes that were sent
}

// What any healthy disk manages. A spinning disk needs about 10 ms for a request.
const (
	perRequest = 50 * time.Millisecond
	perMiB     = time.Second
)

// Allow returns the time that a healthy disk may take for some work.
func Allow(requests, bytes uint64) time.Duration {
	return time.Duration(requests)*perRequest + time.Duration(bytes)*(perMiB>>20)
}

// What a healthy disk and link manage while the VM is paused. These limits are tighter, because all
// clients wait then. The rate is the one that a checkpoint's state must have too.
const (
	perPausedRequest = 10 * time.Millisecond
	perPausedMiB     = time.Second / 8
)

// MostUnwritten is how many of the bytes that were sent before a pause a slow disk may still have
// to write in it: a [Meter]'s window, and as much again in the buffers of the connection.
const MostUnwritten = 2 * leastWindow

// AllowInPause returns the time for which some work of a healthy disk may keep the VM paused.
func AllowInPause(requests, bytes uint64) time.Duration {
	return time.Duration(requests)*perPausedRequest + time.Duration(bytes)*(perPausedMiB>>20)
}
