package driver

import (
	"context"
	"sync"
	"time"

	"colod/coordinator/platform"
)

// No turn at the primary's VM may overlap a checkpoint. A command that reopens or deletes a block
// node flushes the other node's disk, and QEMU waits for that with its main lock held. The
// secondary answers only when it has loaded the state, and the primary may need the lock to send
// it (run_on_cpu in tcg_log_global_after_sync). Both VMs would then wait for each other.

// checkpointGate postpones jobs from the trigger of a checkpoint until its end.
type checkpointGate struct {
	mu        sync.Mutex
	session   context.Context // of the checkpoint under way; nil if there is none
	postponed []func()
	unwatch   func() bool // the session; set while something is postponed
}

// close is called before QEMU gets the trigger. The gate also opens when the session ends.
func (g *checkpointGate) close(session context.Context) {
	g.mu.Lock()
	defer g.mu.Unlock()
	g.session = session
}

// open is called when the checkpoint is over, or was refused.
func (g *checkpointGate) open() {
	g.mu.Lock()
	g.session = nil
	g.mu.Unlock()
	g.release()
}

// isClosed reports whether QEMU was asked for a checkpoint that is not over.
func (g *checkpointGate) isClosed() bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	return g.session != nil && g.session.Err() == nil
}

// postpone reports whether the gate is closed. If so, retry is called once, when it may be open.
// retry must not block.
func (g *checkpointGate) postpone(retry func()) bool {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.session == nil || g.session.Err() != nil {
		return false
	}
	if len(g.postponed) == 0 {
		g.unwatch = context.AfterFunc(g.session, g.release)
	}
	g.postponed = append(g.postponed, retry)
	return true
}

func (g *checkpointGate) release() {
	g.mu.Lock()
	defer g.mu.Unlock()
	if len(g.postponed) == 0 {
		return
	}
	g.unwatch()
	for _, retry := range g.postponed {
		retry()
	}
	g.postponed = nil
}

// giveTurn is the pair's platform.Turns. The wait for a checkpoint does not count against within,
// because a checkpoint has its own limit. It does not occupy the worker either, which may have to
// repeat the trigger or to end the checkpoint. A postponed job comes before the next checkpoint.
func (d *Driver) giveTurn(within time.Duration, job func(platform.Turn)) error {
	next := make(chan *ticket, 1) // of the next attempt; nil once the job is done
	var attempt func()
	attempt = func() {
		if !d.checkpoint.postpone(func() { next <- d.workers.vm.queue(attempt) }) {
			job(d.turn())
			next <- nil
		}
	}
	for t := d.workers.vm.queue(attempt); t != nil; t = <-next {
		if err := t.await(within); err != nil {
			return err
		}
	}
	return nil
}
