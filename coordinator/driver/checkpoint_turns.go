package driver

import (
	"context"
	"sync"
	"time"

	"colod/coordinator/host/platform"
)

// This file gives other parts of colod, such as backups, their turns at QEMU (platform.Turn)
// between checkpoints. A turn is the right to work on QEMU, which one job has at a time.
// checkpoint_early.go lists the related files.
//
// No turn at the primary's QEMU may overlap a checkpoint. A command that reopens or deletes a block
// node flushes the other host's disk, and QEMU waits for that with its main lock held. The
// secondary answers only when it has loaded the state, and the primary may need the lock to send
// the state (run_on_cpu in tcg_log_global_after_sync). The two QEMUs would then wait for each
// other.

// turnBarrier postpones jobs from the trigger of a checkpoint until its end. The trigger is the
// command that makes QEMU take the checkpoint. A session is the time in which one primary and one
// secondary belong together (sessions.go), so its end also ends the checkpoint.
type turnBarrier struct {
	mu        sync.Mutex
	session   context.Context // of the checkpoint under way; nil if there is none
	postponed []func()
	unwatch   func() bool // stops watching for the session's end; set while jobs are postponed
}

// close is called before QEMU gets the trigger. The barrier stays closed until open is called, or
// until the session ends.
func (b *turnBarrier) close(session context.Context) {
	b.mu.Lock()
	defer b.mu.Unlock()
	b.session = session
}

// open is called when the checkpoint is over, or was refused.
func (b *turnBarrier) open() {
	b.mu.Lock()
	b.session = nil
	b.mu.Unlock()
	b.release()
}

// isClosed reports whether QEMU was asked for a checkpoint that is not over.
func (b *turnBarrier) isClosed() bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	return b.session != nil && b.session.Err() == nil
}

// postpone reports whether the barrier is closed. If so, retry is called once, when the barrier may
// be open again. retry must not block.
func (b *turnBarrier) postpone(retry func()) bool {
	b.mu.Lock()
	defer b.mu.Unlock()
	if b.session == nil || b.session.Err() != nil {
		return false
	}
	if len(b.postponed) == 0 {
		b.unwatch = context.AfterFunc(b.session, b.release)
	}
	b.postponed = append(b.postponed, retry)
	return true
}

func (b *turnBarrier) release() {
	b.mu.Lock()
	defer b.mu.Unlock()
	if len(b.postponed) == 0 {
		return
	}
	b.unwatch()
	for _, retry := range b.postponed {
		retry()
	}
	b.postponed = nil
}

// giveTurn implements platform.Turns: it runs job on QEMU's worker, between two checkpoints. The
// wait for a checkpoint does not count against within, because a checkpoint has its own limit. The
// wait does not occupy the worker either, which may have to repeat the trigger or to end the
// checkpoint. A postponed job runs before the next checkpoint.
func (d *Driver) giveTurn(within time.Duration, job func(platform.Turn)) error {
	next := make(chan *ticket, 1) // the ticket of the next attempt; nil once the job is done
	var attempt func()
	attempt = func() {
		if !d.barrier.postpone(func() { next <- d.workers.qemu.queue(attempt) }) {
			job(d.turn())
			next <- nil
		}
	}
	for t := d.workers.qemu.queue(attempt); t != nil; t = <-next {
		if err := t.await(within); err != nil {
			return err
		}
	}
	return nil
}
