package driver

import (
	"context"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/health"
	"colod/coordinator/health/tally"
	"colod/coordinator/pair"
	"colod/qmp/relay"
)

// This file handles checkpoints that take long. It keeps a large checkpoint from timing out while
// it makes progress, and shows pauses beyond checkpoint.max_pause in the status.
// checkpoint_early.go lists the related files.
//
// A session (type protection) is the time in which one primary and one secondary belong together
// (sessions.go). Its relay carries the VM's memory between the two QEMUs, and counts the bytes.

const (
	// leastTransferRate, in bytes of memory per second, is a little less than a network of 100
	// Mbit/s carries. At a lower rate, it is better to give up the secondary than to keep the VM
	// paused.
	leastTransferRate = 8 << 20
	// missesShown is for how long the status shows a pause beyond checkpoint.max_pause.
	missesShown = time.Minute
)

// watchTransfers lets large checkpoints take longer than checkpoint.timeout. It returns at the
// session's end.
func (d *Driver) watchTransfers(s *protection, stats func() relay.Stats) {
	ctx, cancel := d.untilEndOf(s)
	defer cancel()
	// Rerun starts the function again whenever the VM's settings change. Each pair.CopyMoved
	// restarts the checkpoint's time limit.
	d.entry.Rerun(ctx, func(ctx context.Context) {
		reportProgress(ctx, max(d.Config().Checkpoint.Timeout.D()/4, time.Millisecond), stats, func() { d.post(pair.CopyMoved{Session: s.Name}) })
	})
}

// reportProgress reads a relay's counters at the interval every. It calls moved if a checkpoint is
// under way and has advanced by at least leastTransferRate.
func reportProgress(ctx context.Context, every time.Duration, stats func() relay.Stats, moved func()) {
	const pageSize = 4096
	tick := time.NewTicker(every)
	defer tick.Stop()
	for was := stats(); ; {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}
		now := stats()
		// Bytes of state that were sent, plus the memory that the pages of zeros stand for.
		carried := now.Forward - was.Forward + (now.Zeros-was.Zeros)*pageSize
		isSameCheckpoint := now.Phase > relay.Idle && now.Checkpoints == was.Checkpoints
		if isSameCheckpoint && float64(carried) >= leastTransferRate*every.Seconds() {
			moved()
		}
		was = now
	}
}

// isPauseLongAnyway reports whether the VM changes so much memory that its pauses exceed
// checkpoint.max_pause in any case. Extra checkpoints for the sake of its disks would then only
// send that memory again.
func (d *Driver) isPauseLongAnyway() bool {
	last := d.stats.LastRecord()
	// Relaxed says that checkpoint.max_slowdown_percent keeps the interval between checkpoints
	// longer than checkpoint.max_pause asks for.
	return d.cadence.Relaxed.Load() && last.StopMS+last.AheadMS > tally.MS(d.Config().Checkpoint.MaxPause.D())
}

// fillMisses writes the recent pauses beyond checkpoint.max_pause into a status. The newest
// checkpoint counts as recent however old it is.
func fillMisses(c *api.Checkpoints, records []api.CheckpointRecord, now time.Time) {
	for len(records) > 1 && now.Sub(records[0].Time) > missesShown {
		records = records[1:]
	}
	m := health.FindPauseMisses(records, c.MaxPauseMS)
	c.Recent, c.Missed, c.MissedLongestMS, c.MissedAdvice = len(records), m.Count, m.LongestMS, m.Advice
}
