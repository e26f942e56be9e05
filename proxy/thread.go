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

// thread is the one goroutine that owns a pair's data path, with a queue of
// calls that other goroutines want carried out on it.
type thread struct {
	set    *pollset.Set
	calls  *pollset.Calls
	counts bool // of the processor time that its turns take
	turns  atomic.Uint64
	cpu    atomic.Int64 // ns
	done   chan struct{}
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

// callAndWait runs fn on the thread and waits for the error that fn hands to its
// argument, now or later.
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

// close makes the thread refuse further calls and end. It may be called again.
func (t *thread) close() { t.calls.Close() }

// runLoop turns the loop until close.
func (t *thread) runLoop(loop interface {
	// watch adds what to wait for, and says for how long (0: not at all).
	preparePoll(set *pollset.Set) time.Duration
	// turn does the work that is there; what the set has looked at and not found ready need not be asked.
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
			panic(fmt.Sprintf("proxy: %v", err)) // a descriptor of ours is bad: a bug
		}
		var began time.Duration
		if t.counts {
			runtime.LockOSThread() // the clock is that of one thread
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
	t.calls.End() // whose callers learn of the end from done
}

// started is the origin of monotonic.
var started = time.Now()

// readMonotonic is the time that the engines count in: nanoseconds of the monotonic clock, from an hour before the
// process began, so that it is never 0.
func readMonotonic() int64 { return int64(time.Since(started) + time.Hour) }

// readRealtime is the clock of the kernel's frame timestamps and of QEMU's events, ns.
func readRealtime() int64 { return time.Now().UnixNano() }
