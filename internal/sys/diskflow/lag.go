package diskflow

import (
	"fmt"
	"time"

	"colod/internal/util/wiretext"
)

// Backlog is what the other host's disk owes a VM at one moment, and what it has done in the session.
// Requests are named by their numbers, and 0 is none.
type Backlog struct {
	Oldest      uint64 // of the unanswered requests
	OldestWrite uint64 // of those that write no more than a VM does at once
	IsFlushing  bool   // one of them is a flush
	// IsUnlogging says that a write waits until both hosts have given up the activity log, which ends soon.
	IsUnlogging bool

	Answers uint64
	Bytes   uint64 // that were sent
}

// What any healthy disk manages. A spinning one needs about 10 ms for a request.
const (
	perRequest = 50 * time.Millisecond
	perMiB     = time.Second
	// MostLag is how far a disk may fall behind that.
	MostLag = 12 * time.Second
)

// Allow returns the time that a healthy disk may take for some work.
func Allow(requests, bytes uint64) time.Duration {
	return time.Duration(requests)*perRequest + time.Duration(bytes)*(perMiB>>20)
}

// Lag finds a disk that answers, but too slowly: it adds up how long the VM has waited beyond what the
// work explains. It is pure, and its zero value is ready.
type Lag struct {
	last Backlog
	lag  time.Duration

	// Since the lag was last zero.
	span, waited, flushed time.Duration
	answers               uint64
	isSlow                bool // the verdict stays, because a supervisor may act only on one that lasts
}

// Look takes the backlog at the end of a step of time, and returns why the disk is too slow, or "".
// isLinkBusy says that colod's own copy delays all requests. Then only what flushes take beyond the others counts.
func (l *Lag) Look(step time.Duration, b Backlog, isLinkBusy bool) string {
	if b.Answers < l.last.Answers || b.Bytes < l.last.Bytes { // another session
		*l = Lag{last: b}
	}
	answers, bytes := b.Answers-l.last.Answers, b.Bytes-l.last.Bytes
	l.last, l.span, l.answers = b, l.span+step, l.answers+answers
	l.lag -= Allow(answers, bytes)
	switch {
	case b.Oldest == 0: // the VM works, or waits for its own disk: one that keeps half of its speed has no lag
		l.lag -= step
	case b.IsFlushing:
		l.lag, l.waited, l.flushed = l.lag+step, l.waited+step, l.flushed+step
	case isLinkBusy:
		l.lag -= step
	default:
		l.lag, l.waited = l.lag+step, l.waited+step
	}
	if l.lag <= 0 {
		*l = Lag{last: b}
	}
	if l.isSlow = l.isSlow || l.lag >= MostLag && answers > 0; !l.isSlow { // a disk that does not answer at all is not slow
		return ""
	}
	part := "it"
	if l.flushed < l.waited*2/3 { // a write only has to reach the other host's page cache
		part = "it or the link to it"
	}
	return fmt.Sprintf("%s %s: the VM has waited for %.0f of the last %.0f s, and %d ms per request",
		part, wiretext.TooSlow, l.waited.Seconds(), l.span.Seconds(), l.waited.Milliseconds()/int64(l.answers))
}
