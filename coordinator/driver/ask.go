package driver

import (
	"context"
	"errors"
	"fmt"

	"colod/coordinator/pair"
)

// This file passes requests, such as start, stop and switchover, to the pair machine, and returns
// its answer to the caller.
//
// The loop is the goroutine that runs the pair machine (loop.go). A worker runs the jobs that may
// block, in order (worker.go). d.Custody keeps colod from launching a second QEMU while one runs
// the VM without colod (package custody).

// requests holds the requests that the pair machine has not answered yet. Only the loop uses it.
type requests struct {
	open map[uint64]chan error
	last uint64 // the ID of the newest request
}

func newRequests() requests { return requests{open: map[uint64]chan error{}} }

// add registers a new request. Its outcome, nil or an error, arrives on answer.
func (r *requests) add() (id uint64, answer <-chan error) {
	ch := make(chan error, 1)
	r.last++
	r.open[r.last] = ch
	return r.last, ch
}

// waits reports whether the request is still unanswered.
func (r *requests) waits(id uint64) bool { return r.open[id] != nil }

func (r *requests) answer(a pair.Answer) {
	if ch := r.open[a.ID]; ch != nil {
		delete(r.open, a.ID)
		ch <- makeAnswerError(a)
	}
}

// drop forgets a request that nobody waits for any more.
func (r *requests) drop(id uint64) { delete(r.open, id) }

// Ask passes a request to the pair machine, and waits for its outcome.
func (d *Driver) Ask(ctx context.Context, a pair.Ask) error {
	return d.askIf(ctx, a, func() error {
		// Only a forced drain ends the secondary here. It is refused while the primary's host may
		// be dead, because this secondary would then have to take over.
		if a.Op == pair.OpDrain && a.Force && d.loop.machine.Role() == pair.Secondary && d.doubtsPartner() {
			return errors.New("the secondary here may be the VM's last copy; see colod status")
		}
		return nil
	})
}

// askIf is Ask with a condition. may is called on the loop, right before the pair machine gets the
// request. If may returns an error, the request is refused with that error.
func (d *Driver) askIf(ctx context.Context, a pair.Ask, may func() error) error {
	launches := a.Op == pair.OpStart || a.Op == pair.OpForce
	if launches || a.Op == pair.OpAdopt {
		// A start that wins the ownership record with outdated images keeps the VM from the host
		// that has the current images. So the jobs that the last change of state has queued must
		// finish first. If a worker hangs, the launch reports that.
		// An empty job is done when all jobs before it are. The timeout of a request to the witness
		// also serves as the limit of these waits.
		if d.hasDeadQEMU() {
			_ = d.workers.qemu.queue(func() {}).await(d.witnessLimit)
		}
		_ = d.workers.disk.queue(func() {}).await(d.witnessLimit)
		// Tell the pair machine whether the images here are current. They may have just been
		// replaced.
		d.tellWorth(d.LastRecord())
	}
	if launches {
		// Free only checks. It returns an error if a QEMU that colod has released may still run the
		// VM here.
		if err := d.Custody.Free(); err != nil {
			return err
		}
	}
	var id uint64
	var answer <-chan error
	var refused error
	if err := d.loop.callIn(ctx, func() {
		if refused = may(); refused != nil {
			return
		}
		id, answer = d.requests.add()
		d.step(pair.Tick{Now: d.loop.now()})
		a.ID = id
		if launches {
			// Start permits the launch of a QEMU, and then calls the function. It takes the
			// permission back if the pair machine has answered at once, because nothing was
			// launched then.
			d.Custody.Start(a.ID, func() bool { d.step(a); return d.requests.waits(a.ID) })
		} else {
			d.step(a)
		}
	}); err != nil {
		return err
	}
	if refused != nil {
		return refused
	}
	select {
	case err := <-answer:
		return err
	case <-ctx.Done():
		d.loop.box.post(func() { d.requests.drop(id) })
		return fmt.Errorf("%s continues: %w", a.Op, ctx.Err())
	case <-d.loop.ended:
		return errors.New("colod is being stopped")
	}
}
