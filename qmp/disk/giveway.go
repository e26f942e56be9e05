package disk

import (
	"context"
	"errors"
	"time"

	"colod/internal/util/bounded"
	"colod/qmp"
)

// This file keeps a copy or a comparison of the disks from slowing the VM's own disk requests. Both
// give way to the VM in two ways. They keep few requests under way, because a request of the VM
// queues behind them. And while the VM waits for its disks, they rest half of the time, so they
// still end in a bounded time.
const (
	copyChunk    = 512 << 10 // bytes of one request of a copy of changes
	copyUnderWay = 2 << 20   // bytes of a copy, for each disk: 17 ms at 1 Gbit/s

	loadInterval = 100 * time.Millisecond
	// waitShare is the part of its time that a VM may wait for its disks without counting as busy.
	waitShare = 0.1
)

// vmLoad tells whether the VM is waiting for its disks.
type vmLoad struct {
	q      QMP
	at     time.Time     // when QEMU was last asked
	waited time.Duration // how long the VM's requests had waited in all by then
	busy   bool
	asked  time.Time // when a comparison last asked for a chunk
}

// look asks QEMU, at most once in loadInterval, and reports whether it did.
func (g *vmLoad) look(ctx context.Context) bool {
	elapsed := time.Since(g.at)
	if elapsed < loadInterval {
		return false
	}
	var devices []struct {
		Stats struct {
			Read  time.Duration `json:"rd_total_time_ns"`
			Write time.Duration `json:"wr_total_time_ns"`
			Flush time.Duration `json:"flush_total_time_ns"`
		} `json:"stats"`
	}
	_ = g.q.Run(ctx, "query-blockstats", nil, &devices) // after an error, the next command that matters fails too
	var waited time.Duration
	for _, d := range devices {
		waited += d.Stats.Read + d.Stats.Write + d.Stats.Flush
	}
	g.busy = !g.at.IsZero() && float64(waited-g.waited) > waitShare*float64(elapsed)
	g.at, g.waited = time.Now(), waited
	return true
}

// admit reports whether a comparison with underWay chunks under way may ask for another chunk.
// While the VM is busy, it reads one chunk at a time, and rests for as long as the last chunk took.
func (g *vmLoad) admit(ctx context.Context, underWay int) bool {
	if g.look(ctx); g.busy && underWay > 0 {
		return false
	}
	if g.busy && !g.asked.IsZero() {
		_ = bounded.Sleep(ctx, min(time.Since(g.asked), time.Second)) // the end of ctx closes the comparison's connection
	}
	g.asked = time.Now()
	return true
}

// restCopies pauses the running copies for one interval if the VM was busy in the last interval. A
// paused mirror still passes the VM's writes on.
func (g *vmLoad) restCopies(ctx context.Context) error {
	if !g.look(ctx) || !g.busy {
		return nil
	}
	list, err := jobs(ctx, g.q)
	if err != nil {
		return err
	}
	var paused []string
	for _, j := range list {
		copies := index(j.ID, "colod-copy") >= 0 || index(j.ID, "colod-changed") >= 0
		if copies && j.Status == running && g.q.Run(ctx, "job-pause", obj{"id": j.ID}, nil) == nil { // the pause fails if the job has just ended
			paused = append(paused, j.ID)
		}
	}
	errs := []error{bounded.Sleep(ctx, loadInterval)}
	g.look(ctx) // the next interval begins here
	for _, id := range paused {
		if err := g.q.Run(ctx, "job-resume", obj{"id": id}, nil); err != nil && !qmp.IsRefusedWith(err, "cannot accept") {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}
