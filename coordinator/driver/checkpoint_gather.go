package driver

import (
	"cmp"
	"time"
)

// This file lets a checkpoint wait until the VM has answered other clients too, as a database's
// group commit does. A checkpoint holds the VM's disk writes back, so each client that writes would
// otherwise need its own checkpoint.
//
// The code here reads no clock and does no I/O. Its caller, in checkpoint_request.go, passes the
// time as a duration since any fixed moment. checkpoint_early.go lists the related files.

// gatherPoll is the time between two calls of Continues.
const gatherPoll = time.Millisecond

const (
	// The wait lasts at most as long as this many checkpoints.
	mostCheckpoints = 4
	// The least time for which the checkpoint waits although the VM shows no work.
	leastPatience = 5 * time.Millisecond
	// The limit on the pause that is assumed if checkpoint.max_pause sets none.
	usualMaxPause = 100 * time.Millisecond
)

// qemuWork is what the driver can see of the VM's work at one moment.
type qemuWork struct {
	Open      int    // requests of clients that the VM has not answered
	Written   uint64 // bytes sent to the other host's disks so far
	IsWriting bool   // one of the VM's disk requests is unanswered
	// IsSettingClock is set during a correction of the primary's clock, which the checkpoint is to
	// bring to the secondary.
	IsSettingClock bool
}

// gatherWait is the wait of one checkpoint. It ends at the time until. Once the clock is set, it
// also ends when no client's request is open, or the VM has shown no work for the duration patience.
type gatherWait struct {
	until, patience, workedAt time.Duration
	last                      qemuWork
}

// beginGatherWait starts a wait. cost is how long a checkpoint usually takes. The wait leaves room
// for two checkpoints within maxPause.
func beginGatherWait(now time.Duration, w qemuWork, cost, maxPause time.Duration) *gatherWait {
	limit := min(mostCheckpoints*cost, cmp.Or(maxPause, usualMaxPause)-2*cost)
	return &gatherWait{until: now + limit, patience: max(cost/2, leastPatience), workedAt: now, last: w}
}

// Continues reports whether the checkpoint is to wait further.
func (g *gatherWait) Continues(now time.Duration, w qemuWork) bool {
	if w != g.last || w.IsWriting {
		g.last, g.workedAt = w, now
	}
	return now < g.until && (w.IsSettingClock || w.Open > 0 && now-g.workedAt < g.patience)
}
