package driver

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"colod/coordinator/host/platform"
)

// This file has the driver's workers. The loop (loop.go) must never block, so it gives each long
// operation to a worker as a job.

// worker carries out jobs one after the other on a goroutine of its own.
type worker struct {
	mu     sync.Mutex
	jobs   []func()
	wake   chan struct{}
	busy   bool // a job has begun and not ended
	closed bool
	done   chan struct{}
}

func newWorker() *worker {
	w := &worker{wake: make(chan struct{}, 1), done: make(chan struct{})}
	go w.run()
	return w
}

// do queues a job. After close nothing is taken any more.
func (w *worker) do(job func()) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed {
		return
	}
	w.jobs = append(w.jobs, job)
	select {
	case w.wake <- struct{}{}:
	default:
	}
}

// idle reports whether no job is running or queued. Only the goroutine that gives the worker its
// jobs can rely on the answer.
func (w *worker) idle() bool { return w.doIfIdle(func() {}) }

// doIfIdle calls first if the worker is idle, and reports whether it was. No job can begin until
// first has returned.
func (w *worker) doIfIdle(first func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || w.busy || len(w.jobs) > 0 {
		return false
	}
	first()
	return true
}

// close drops the jobs that have not begun, and waits for the running job.
func (w *worker) close() {
	w.mu.Lock()
	if !w.closed {
		w.closed = true
		w.jobs = nil
		close(w.wake)
	}
	w.mu.Unlock()
	<-w.done
}

// await waits for a channel that a job of this worker closes. It reports false when the worker has
// ended without that job.
func (w *worker) await(closed <-chan struct{}) bool {
	select {
	case <-closed:
		return true
	case <-w.done:
	}
	select {
	case <-closed: // the last job has closed it
		return true
	default:
		return false
	}
}

// ticket is a queued job that can be withdrawn until it begins.
type ticket struct {
	worker *worker
	// taken is set by the worker when it begins the job, or by await when it gives up. Whichever
	// sets it first decides whether the job runs.
	taken atomic.Bool
	done  chan struct{}
}

// queue is like do, but returns a ticket with which the caller waits for the job.
func (w *worker) queue(job func()) *ticket {
	t := &ticket{worker: w, done: make(chan struct{})}
	w.do(func() {
		if t.taken.CompareAndSwap(false, true) {
			defer close(t.done)
			job()
		}
	})
	return t
}

// await waits until the job is done. If the job has not begun within the given time, await returns
// platform.ErrQEMUBusy, and the job never runs. A time of 0 means no limit.
func (t *ticket) await(within time.Duration) error {
	if within > 0 {
		limit := time.NewTimer(within)
		defer limit.Stop()
		select {
		case <-t.done:
			return nil
		case <-limit.C:
		case <-t.worker.done:
		}
		if t.taken.CompareAndSwap(false, true) {
			return platform.ErrQEMUBusy
		}
	}
	if !t.worker.await(t.done) {
		return errors.New("colod is being stopped")
	}
	return nil
}

func (w *worker) run() {
	defer close(w.done)
	for range w.wake {
		for {
			w.mu.Lock()
			if w.busy = len(w.jobs) > 0; !w.busy {
				w.mu.Unlock()
				break
			}
			job := w.jobs[0]
			w.jobs = w.jobs[1:]
			w.mu.Unlock()
			job()
		}
	}
}

// workers carry out the driver's long operations. There is one worker each for QEMU, the data path,
// the witness and the host's disk, so that a slow one does not delay the others.
type workers struct {
	qemu, path, witness *worker
	disk                *worker // writes the files in the state directory
}

func newWorkers() workers {
	return workers{qemu: newWorker(), path: newWorker(), witness: newWorker(), disk: newWorker()}
}
