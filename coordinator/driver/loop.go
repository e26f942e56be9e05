package driver

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"colod/coordinator/pair"
)

// This file has the driver's loop: the one goroutine that runs the pair machine. Other goroutines
// post events and functions to the loop's mailbox, and the loop handles them in order. So the pair
// machine needs no lock, and code on the loop must never block.

// loop holds the state of the goroutine that owns the pair machine. Other goroutines may use only
// the mailbox and the channels.
type loop struct {
	box     *mailbox
	machine *pair.Machine
	start   time.Time // the zero of the pair machine's clock
	since   time.Time // when the VM entered its present state
	freed   *freeing  // the newest attempt to make QEMU leave COLO (pair.FreeQEMU)

	exited chan struct{} // closed when the pair machine has finished its work after pair.Quit
	stop   chan struct{} // closed to end the loop
	ended  chan struct{} // closed when the loop has ended
}

func newLoop() loop {
	now := time.Now()
	return loop{box: newMailbox(), start: now, since: now, exited: make(chan struct{}), stop: make(chan struct{}), ended: make(chan struct{})}
}

// now returns the pair machine's time, which counts from the start of the driver.
func (l *loop) now() time.Duration { return time.Since(l.start) }

// run handles the items of the mailbox until stop is closed. It calls each function, and gives each
// event to step. A pair.Tick with the present time precedes each event. A tick is also sent when
// the pair machine's deadline has come.
func (l *loop) run(step func(pair.Event)) {
	defer close(l.ended)
	timer := time.NewTimer(time.Hour)
	defer timer.Stop()
	var spare []any
	for {
		wait := time.Hour
		if at := l.machine.Deadline(); at != 0 {
			wait = max(at-l.now(), 0)
		}
		timer.Reset(wait)
		select {
		case <-l.stop:
			return
		case <-l.box.wake:
		case <-timer.C:
		}
		items := l.box.take(spare)
		if len(items) == 0 {
			step(pair.Tick{Now: l.now()})
		}
		for i, it := range items {
			items[i] = nil
			switch it := it.(type) {
			case func():
				it()
			case pair.Event:
				step(pair.Tick{Now: l.now()})
				step(it)
			}
		}
		spare = items
	}
}

// call runs fn on the loop, and waits until fn has returned. It returns false if the loop has
// ended.
func (l *loop) call(fn func()) bool {
	done := make(chan struct{})
	l.box.post(func() { fn(); close(done) })
	select {
	case <-done:
		return true
	case <-l.ended:
		return false
	}
}

// callLimit is how long callIn waits for the loop.
const callLimit = 5 * time.Second

// callIn is like call, but gives up when ctx ends or after callLimit. If the loop has not begun fn
// by then, fn never runs. The error says whether the loop had begun fn.
func (l *loop) callIn(ctx context.Context, fn func()) error {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	// taken is set by the loop when it begins fn, or by the caller when it gives up. Whichever sets
	// it first decides whether fn runs.
	var taken atomic.Bool
	done := make(chan struct{})
	l.box.post(func() {
		if taken.CompareAndSwap(false, true) {
			fn()
			close(done)
		}
	})
	select {
	case <-done:
		return nil
	case <-l.ended:
		return errors.New("colod is being stopped")
	case <-ctx.Done():
	}
	if taken.CompareAndSwap(false, true) {
		return fmt.Errorf("the VM's control loop does not answer, and nothing was done; see colod status: %w", ctx.Err())
	}
	select {
	case <-done:
		return nil
	default:
	}
	return fmt.Errorf("the VM's control loop has begun the request and does not answer; see colod status: %w", ctx.Err())
}

// hasEnded reports whether the loop has ended.
func (l *loop) hasEnded() bool {
	select {
	case <-l.ended:
		return true
	default:
		return false
	}
}
