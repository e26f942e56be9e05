package diskflow

import "time"

// Backlog is what the other host's disk owes a VM at one moment, and what it has done in the
// session. Requests are named by their numbers, and 0 is none.
type Backlog struct {
	Oldest      uint64 // of the unanswered requests
	OldestWrite uint64 // of those that write no more than a VM does at once
	IsFlushing  bool   // one of them is a flush
	// IsUnlogging says that a write waits until both hosts have given up the activity log, which
	// ends soon.
	IsUnlogging bool

	Answers uint64 // to writes and flushes. A backup also asks where the holes are, and the VM does not wait for that
	Bytes   uint64 // that were sent
}

// What any healthy disk manages. A spinning one needs about 10 ms for a request.
const (
	perRequest = 50 * time.Millisecond
	perMiB     = time.Second
)

// Allow returns the time that a healthy disk may take for some work.
func Allow(requests, bytes uint64) time.Duration {
	return time.Duration(requests)*perRequest + time.Duration(bytes)*(perMiB>>20)
}
