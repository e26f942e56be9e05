package disk

import (
	"context"
	"errors"
	"time"

	"colod/internal/util/bounded"
	"colod/qmp"
)

// A copy and a comparison give way to the guest in two ways. They keep little under way, because a
// request of the guest queues behind that. And while the guest waits for its disks, they rest half
// of the time, so they still end in a bounded time.
const (
	copyChunk    = 512 << 10 // bytes of one request of a copy of changes
	copyUnderWay = 2 << 20   // bytes of a copy, for each disk: 17 ms at 1 Gbit/s

	loadInterval = 100 * time.Millisecond
	// waitShare is the part of its time that a guest may wait for its disks without counting as
	// busy.
	waitShare = 0.1
)

// guestLoad tells whether the guest is waiting for its disks.
type guestLoad struct {
	q      QMP
	at     time.Time     // of the last look
	waited time.Duration // by the guest's requests until then
	busy   bool
	asked  time.Time // when a comparison last asked for a chunk
}

// look asks QEMU, at most once in loadInterval, and reports whether it did.
func (g *guestLoad) look(ctx context.Context) bool {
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
	_ = g.q.Run(ctx, "query-blockstats", nil, &devices) // the next command that matters fails too
	var waited time.Duration
	for _, d := range devices {
		waited += d.Stats.Read + d.Stats.Write + d.Stats.Flush
	}
	g.busy = !g.at.IsZero() && float64(waited-g.waited) > waitShare*float64(elapsed)
	g.at, g.waited = time.Now(), waited
	return true
}

// admit reports whether a comparison with so many chunks under way may ask for another one. Beside
// a busy guest it reads one chunk at a time, and rests for as long as the last one took.
func (g *guestLoad) admit(ctx context.Context, underWay int) bool {
	if g.look(ctx); g.busy && underWay > 0 {
		return false
	}
	if g.busy && !g.asked.IsZero() {
		_ = bounded.Sleep(ctx, min(time.Since(g.asked), time.Second)) // the end of ctx closes the comparison's connection
	}
	g.asked = time.Now()
	return true
}

// restCopies pauses the running copies for one interval if the guest was busy in the last one. A
// paused mirror still passes the guest's writes on.
func (g *guestLoad) restCopies(ctx context.Context) error {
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
		if copies && j.Status == running && g.q.Run(ctx, "job-pause", obj{"id": j.ID}, nil) == nil { // or it has just ended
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
