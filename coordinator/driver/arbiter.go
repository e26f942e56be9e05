package driver

import (
	"context"
	"errors"
	"path/filepath"
	"time"

	"colod/coordinator/arbiter"
	"colod/coordinator/notes"
	"colod/coordinator/pair"
)

// ListSavedRecords returns the newest record that was saved of each pair, with a driver or without.
func ListSavedRecords(stateDir string) ([]pair.Newest, error) {
	return notes.ListNewest(filepath.Join(stateDir, "pairs"))
}

// AnnounceArbiter tells the pair that the node has moved to another arbiter. A protected pair
// would not notice, because it does not read its record.
func (d *Driver) AnnounceArbiter() {
	// On the worker, so that it comes after every result that still names the former arbiter.
	d.workers.arbiter.do(func() { d.post(pair.ArbiterMoved{Arbiter: arbiter.IDOf(d.arbiter)}) })
}

// The functions below are called on the loop; their work is done on the
// arbiter's worker.

func (d *Driver) readRecord(a pair.ReadRecord) {
	d.history.NoteVM(d.identifyVM())
	d.workers.arbiter.do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), d.arbiterLimit)
		defer cancel()
		r, err := d.arbiter.Get(ctx, d.cfg.Name)
		if err == nil {
			d.tellWorth(r)
			renewHold(ctx, d)
		}
		d.post(pair.RecordRead{Op: a.Op, Record: r, Err: pair.Why(err), Arbiter: arbiter.IDOf(d.arbiter)})
	})
}

func (d *Driver) swapRecord(a pair.Swap) {
	kept := d.notes.Named(d.loop.machine.Record(), a.Next)
	d.workers.arbiter.do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), d.arbiterLimit)
		defer cancel()
		select {
		case <-kept:
		case <-ctx.Done():
			d.post(pair.SwapResult(a.Op, arbiter.Record{}, errors.New("the state directory does not answer")))
			return
		}
		began := time.Now()
		r, err := d.arbiter.Swap(ctx, a.Prev, a.Next)
		ev := pair.SwapResult(a.Op, r, err)
		ev.Arbiter = arbiter.IDOf(d.arbiter)
		d.log.Debug().Stringer("outcome", ev.Outcome).Str("want", a.Next.String()).Str("is", r.String()).
			Dur("took_ms", time.Since(began)).Msg("ownership record changed")
		d.post(ev)
	})
}
