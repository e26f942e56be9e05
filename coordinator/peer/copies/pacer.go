package copies

import (
	"net"
	"sync"
	"time"

	"colod/internal/sys/netconn"
	"colod/internal/util/coarse"
)

// This file keeps a host's bulk streams, which are its first copies and backups, from delaying the
// traffic that clients wait for.
//
// TCP fills the queue in front of the slowest link, and every checkpoint would then wait behind
// that queue. So all bulk streams share one budget for their send buffers, the window, which is
// just large enough to keep the link busy. Other streams have no such limit, and so displace the
// bulk streams.
//
// A first copy sends a VM's memory and disks to a new secondary. The Pacer polls each stream's
// socket, to measure the rate and to set the send buffer.

const (
	bulkQueueTime = 3 * time.Millisecond // of the link's time that bulk data may occupy in queues
	leastWindow   = 32 << 10
	mostWindow    = 64 << 20
	leastBulk     = 16 << 10 // bytes per poll from which a stream counts as active

	pacerPoll = 40 * time.Millisecond
	// After idleAfter without an active stream, the peak rate is forgotten, and the streams are
	// polled only every idleEvery.
	idleAfter = time.Second
	idleEvery = coarse.Rest
	// The link counts as full while the streams carry at least busyShare of their peak rate. The
	// share is well below 1 because the peak includes a burst.
	busyShare = 0.6
	// busyLooks is how many polls it takes to judge the link full, or underused.
	busyLooks = 3
	// busyFor is how long the link then counts as full. The next copy may need that long to fill
	// it.
	busyFor = 1500 * time.Millisecond
	// slackFor is how long the link then counts as underused.
	slackFor = 10 * time.Second
	// averaged is the time over which the rate is averaged.
	averaged = 3 * time.Second
)

// Pacer owns the bulk streams that leave one host. It is safe for concurrent use.
type Pacer struct {
	Limit func() int64 // bytes per second for all streams together; 0: none

	mu       sync.Mutex
	streams  map[*socket]bool // nil while nothing watches
	peak     float64          // bytes per second
	rate     float64          // recent average, in bytes per second
	activeAt time.Time        // when a stream was last active
	slackAt  time.Time        // when the link was last judged underused
	// fullLooks rises with each poll that finds the link full, and falls with each other poll. It
	// stays between -busyLooks and busyLooks.
	fullLooks int
	busyAt    time.Time // when the link was last judged full
}

// Admit makes a connection a bulk stream until release is called, or it is closed.
func (l *Pacer) Admit(c net.Conn) (release func()) {
	s := openSocket(netconn.Bottom(c))
	if s == nil {
		return func() {}
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.streams == nil {
		l.streams = map[*socket]bool{}
		go l.watch()
	}
	l.streams[s] = true
	s.restrict(chooseWindow(l.peak, s.leastRTT), l.Limit())
	return func() {
		l.mu.Lock()
		defer l.mu.Unlock()
		if l.streams[s] {
			delete(l.streams, s)
			s.restore()
		}
	}
}

// JudgeLoad reports whether the streams have lately had more to send than the link took, and
// whether they have lately left much of it unused while they sent.
func (l *Pacer) JudgeLoad() (wasFull, hadSlack bool) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return time.Since(l.busyAt) < busyFor, time.Since(l.slackAt) < slackFor
}

// Rate is how many bytes per second the streams have carried lately, while they were active; 0 if
// that is not known.
func (l *Pacer) Rate() float64 {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.rate
}

// chooseWindow returns the window of all streams together, in bytes. It uses the peak rate, because
// a window that followed the current rate would shrink with it. Room for two round trips lets the
// rate grow.
func chooseWindow(peak float64, leastRTT time.Duration) int {
	return int(min(max(peak*(2*leastRTT+bulkQueueTime).Seconds(), leastWindow), mostWindow))
}

// watch polls the streams until none is left.
func (l *Pacer) watch() {
	for last, wait := time.Now(), pacerPoll; wait > 0; {
		time.Sleep(coarse.Shorten(wait))
		wait, last = l.share(last)
	}
}

// share measures the streams, and divides window and limit among the active ones. wait is 0 if no
// stream is left.
func (l *Pacer) share(last time.Time) (wait time.Duration, now time.Time) {
	l.mu.Lock()
	defer l.mu.Unlock()
	active, carried, isAnyFull := 0, uint64(0), false
	for s := range l.streams {
		acked, isFull, ok := s.measure()
		if !ok {
			delete(l.streams, s)
		}
		isAnyFull = isAnyFull || isFull && acked > 0
		// A stream is active if it has carried leastBulk, or if it moves at all with a full window.
		if carried += acked; acked >= leastBulk || isFull && acked > 0 {
			active++
		}
	}
	if limit := float64(l.Limit()); limit > 0 {
		l.peak = min(l.peak, limit)
	}
	wait, now = pacerPoll, time.Now()
	span := now.Sub(last).Seconds()
	switch rate := float64(carried) / span; {
	case active > 0:
		if l.peak == 0 {
			l.rate = rate
		}
		l.peak, l.activeAt = max(l.peak, rate), now
		l.judgeUse(now, isAnyFull && rate >= l.peak*busyShare)
		l.rate += (rate - l.rate) * min(span/averaged.Seconds(), 1)
	case now.Sub(l.activeAt) > idleAfter:
		if l.peak, wait = 0, idleEvery; len(l.streams) == 0 {
			l.streams = nil
			return 0, now
		}
	}
	active = max(active, 1)
	for s := range l.streams {
		s.restrict(chooseWindow(l.peak, s.leastRTT)/active, l.Limit()/int64(active))
	}
	return wait, now
}

// judgeUse counts one poll of active streams as full or not. A stream that is limited by a
// processor or a disk leaves room on the link for another copy.
func (l *Pacer) judgeUse(now time.Time, isFull bool) {
	if isFull {
		l.fullLooks = min(max(l.fullLooks, 0)+1, busyLooks)
	} else {
		l.fullLooks = max(l.fullLooks-1, -busyLooks)
	}
	switch l.fullLooks {
	case busyLooks:
		l.busyAt = now
	case -busyLooks:
		l.slackAt = now
	}
}
