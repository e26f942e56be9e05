package driver

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"time"

	"colod/coordinator/pair"
)

// loop is the goroutine that owns the pair's machine, and what it alone touches, but for the mailbox and the channels.
type loop struct {
	box     *mailbox
	machine *pair.Machine
	start   time.Time // from which on the machine's time counts
	since   time.Time // when the pair came into its present state
	freed   *freeing  // the last FreeVM

	exited chan struct{} // closed when the machine has come to rest after Quit
	stop   chan struct{} // closed to end the loop
	ended  chan struct{} // closed when the loop has ended
}

func newLoop() loop {
	now := time.Now()
	return loop{box: newMailbox(), start: now, since: now, exited: make(chan struct{}), stop: make(chan struct{}), ended: make(chan struct{})}
}

// now is the machine's time.
func (l *loop) now() time.Duration { return time.Since(l.start) }

// run takes what comes to the mailbox until the loop is stopped; step has the machine take an event.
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

// call runs fn on the loop and waits for it. It reports false when the
// loop has ended.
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

// callLimit is how long an operator's request waits for the pair's loop to begin with it.
const callLimit = 5 * time.Second

// callIn is call for a request that somebody waits for. What the loop has not begun in time is left out.
func (l *loop) callIn(ctx context.Context, fn func()) error {
	ctx, cancel := context.WithTimeout(ctx, callLimit)
	defer cancel()
	var taken atomic.Bool // by the loop, or back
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

// hasEnded reports whether the loop has.
func (l *loop) hasEnded() bool {
	select {
	case <-l.ended:
		return true
	default:
		return false
	}
}
