package proxy

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync/atomic"
	"time"

	"colod/internal/sys/osthread"
	"colod/internal/sys/pollset"
)

// ErrClosed is returned by every call on a closed Proxy.
var ErrClosed = errors.New("proxy is closed")

// thread is the goroutine that owns a data path, with a queue of calls from other goroutines.
type thread struct {
	set    *pollset.Set   // the file descriptors that the loop waits for
	calls  *pollset.Calls // functions that are queued to run on the thread
	counts bool           // measure cpu; see Options.CountCPU
	turns  atomic.Uint64  // completed turns of the loop
	cpu    atomic.Int64   // processor time of these turns, in ns
	done   chan struct{}  // closed when the goroutine has ended
}

func newThread(counts bool) (*thread, error) {
	calls, err := pollset.NewCalls()
	if err != nil {
		return nil, err
	}
	set, err := pollset.New()
	if err != nil {
		calls.End()
		return nil, err
	}
	return &thread{set: set, calls: calls, counts: counts, done: make(chan struct{})}, nil
}

// postCall queues fn for the thread. It reports whether the thread will run it.
func (t *thread) postCall(fn func()) bool { return t.calls.Post(fn) }

// callAndWait runs fn on the thread, and waits for the result that fn passes to reply. fn may call
// reply at once or in a later turn.
func (t *thread) callAndWait(ctx context.Context, fn func(reply func(error))) error {
	ch := make(chan error, 1)
	if !t.postCall(func() {
		fn(func(err error) {
			select {
			case ch <- err:
			default:
			}
		})
	}) {
		return ErrClosed
	}
	select {
	case err := <-ch:
		return err
	case <-ctx.Done():
		return ctx.Err()
	case <-t.done:
		select {
		case err := <-ch:
			return err
		default:
			return ErrClosed
		}
	}
}

// close makes the thread refuse further calls and end. It may be called more than once.
func (t *thread) close() { t.calls.Close() }

// runLoop runs the loop until close is called.
func (t *thread) runLoop(loop interface {
	// preparePoll adds the file descriptors to wait for, and returns the longest time to wait. 0
	// means not to wait.
	preparePoll(set *pollset.Set) time.Duration
	// runTurn does the pending work. It may skip file descriptors that the set has polled and not
	// found ready.
	runTurn(set *pollset.Set)
	releaseResources()
}) {
	defer close(t.done)
	set := t.set
	defer set.Close()
	for {
		set.Clear()
		t.calls.Watch(set)
		if err := set.Wait(loop.preparePoll(set)); err != nil {
			panic(fmt.Sprintf("proxy: %v", err)) // a bad file descriptor is a bug
		}
		var began time.Duration
		if t.counts {
			runtime.LockOSThread() // the clock counts the time of one OS thread
			began = osthread.Time()
		}
		if !t.calls.Run(set) {
			break
		}
		loop.runTurn(set)
		t.turns.Add(1)
		if t.counts {
			t.cpu.Add(int64(osthread.Time() - began))
			runtime.UnlockOSThread()
		}
	}
	loop.releaseResources()
	t.calls.End() // waiting callers see the end through done
}

// started is the reference time of readMonotonic.
var started = time.Now()

// readMonotonic returns the engine's time: nanoseconds of the monotonic clock, counted from an hour
// before the process began, so that it is never 0.
func readMonotonic() int64 { return int64(time.Since(started) + time.Hour) }

// readRealtime returns the wall clock's time in ns. The kernel's frame timestamps and QEMU's events
// use this clock.
func readRealtime() int64 { return time.Now().UnixNano() }
