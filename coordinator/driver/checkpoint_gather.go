package driver

import (
	"cmp"
	"time"
)

// This file lets a checkpoint wait for the answers to other clients, as a database's group commit
// does. A checkpoint holds a guest's disk writes back, so each writer would otherwise need its own.
//
// It is pure. Times come in, since any fixed moment.

// gatherPoll is the time between two calls of Continues.
const gatherPoll = time.Millisecond

const (
	mostCheckpoints = 4                      // the wait lasts as long as so many at most
	leastPatience   = 5 * time.Millisecond   // for a guest that shows no work
	usualMaxPause   = 100 * time.Millisecond // counts if checkpoint.max_pause sets no limit
)

// vmWork is what can be seen of a guest's work.
type vmWork struct {
	Open      int    // requests of clients that it has not answered
	Written   uint64 // bytes for the other host's disks, so far
	IsWriting bool   // one of its disk requests is unanswered
}

// gatherWait is that of one checkpoint.
type gatherWait struct {
	until, patience, workedAt time.Duration
	last                      vmWork
}

// beginGatherWait starts a wait. cost is how long a checkpoint usually takes. Twice that is left of maxPause.
func beginGatherWait(now time.Duration, w vmWork, cost, maxPause time.Duration) *gatherWait {
	limit := min(mostCheckpoints*cost, cmp.Or(maxPause, usualMaxPause)-2*cost)
	return &gatherWait{until: now + limit, patience: max(cost/2, leastPatience), workedAt: now, last: w}
}

// Continues reports whether the checkpoint is to wait further.
func (g *gatherWait) Continues(now time.Duration, w vmWork) bool {
	if w != g.last || w.IsWriting {
		g.last, g.workedAt = w, now
	}
	return w.Open > 0 && now < g.until && now-g.workedAt < g.patience
}
