package driver

import (
	"context"
	"errors"
	"time"

	"colod/coordinator/pair"
	"colod/coordinator/witness"
)

// This file carries out the pair machine's requests to the witness: it reads and changes the VM's
// ownership record.
//
// The loop is the goroutine that runs the pair machine (loop.go). It must not block, so a worker
// (worker.go) makes the requests. d.notes stores what this host must still know of the record after
// a restart (notes.go).

// AnnounceWitness tells the pair machine that this host has moved to another witness. A protected
// VM would not notice, because its ownership record is not being read.
func (d *Driver) AnnounceWitness() {
	// Post on the worker, so that the event follows every result that still names the former
	// witness.
	d.workers.witness.do(func() { d.post(pair.WitnessMoved{Witness: d.witness.ID()}) })
}

// The functions below are called on the loop. Their work is done on the witness's worker.

// readRecord reads the ownership record, and posts pair.RecordRead. Before that event, the pair
// machine learns the state of the images here, and whether the VM may be started.
func (d *Driver) readRecord(a pair.ReadRecord) {
	d.history.NoteVM(d.identifyVM())
	d.workers.witness.do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), d.witnessLimit)
		defer cancel()
		r, err := d.witness.Get(ctx, d.cfg.Name)
		if err == nil {
			d.tellWorth(r)
			d.renewHold(ctx)
		}
		d.post(pair.RecordRead{Op: a.Op, Record: r, Err: pair.Why(err), Witness: d.witness.ID()})
	})
}

// swapRecord changes the ownership record by compare-and-swap, and posts the result. It first waits
// until the notes that must precede the new record are in the state directory.
func (d *Driver) swapRecord(a pair.Swap) {
	// If the new record names a secondary, that host may take over, and this host must remember
	// that across a restart. kept is closed when the write of that note has ended.
	kept := d.notes.Named(d.loop.machine.Record(), a.Next)
	d.workers.witness.do(func() {
		ctx, cancel := context.WithTimeout(context.Background(), d.witnessLimit)
		defer cancel()
		select {
		case <-kept:
		case <-ctx.Done():
			d.post(pair.SwapResult(a.Op, witness.Record{}, errors.New("the state directory does not answer")))
			return
		}
		began := time.Now()
		r, err := d.witness.Swap(ctx, a.Prev, a.Next)
		ev := pair.SwapResult(a.Op, r, err)
		ev.Witness = d.witness.ID()
		d.log.Debug().Stringer("outcome", ev.Outcome).Str("want", a.Next.String()).Str("is", r.String()).
			Dur("took_ms", time.Since(began)).Msg("ownership record changed")
		d.post(ev)
	})
}
