package activitylog

import (
	"errors"
	"sync"
	"time"
)

// This file decides when the activity log is too slow to keep. A write of the VM waits until the
// log is synced, and the toll is the sum of those waits. A wait counts only beyond healthySync, and
// the log is given up when the toll exceeds mostToll.

const (
	healthySync = 50 * time.Millisecond
	mostToll    = 5 * time.Second
	// otherShare is the part of the VM's other time that is taken off the toll.
	otherShare = 3
)

// Toll adds up how long writes have waited for the log beyond what a healthy disk needs. It stays
// at zero while that is under a quarter of the time. Its zero value is ready.
type Toll struct {
	mu   sync.Mutex
	last time.Time // the end of the last wait
	sum  time.Duration
}

// AddWait fails if the log costs the VM more than it is worth. Waits that overlap count once.
func (t *Toll) AddWait(from, to time.Time) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	span := to.Sub(t.last)
	excess := max(min(to.Sub(from), span)-healthySync, 0)
	if t.sum, t.last = max(t.sum-(span-excess)/otherShare, 0)+excess, to; t.sum > mostToll {
		return errors.New("the VM's writes wait too long for the log")
	}
	return nil
}
