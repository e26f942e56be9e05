package driver

import (
	"errors"
	"sync"
	"sync/atomic"
	"time"

	"colod/coordinator/platform"
)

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

// idle reports that nothing is under way or queued. Only who gives the worker its jobs can build on that.
func (w *worker) idle() bool { return w.doIfIdle(func() {}) }

// doIfIdle calls first before any job can begin, and reports whether the worker was idle for that.
func (w *worker) doIfIdle(first func()) bool {
	w.mu.Lock()
	defer w.mu.Unlock()
	if w.closed || w.busy || len(w.jobs) > 0 {
		return false
	}
	first()
	return true
}

// close drops the jobs that have not begun, and waits for the one that has.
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

// await waits for a channel that a job of this worker closes. It reports false when the worker has ended without that job.
func (w *worker) await(closed <-chan struct{}) bool {
	select {
	case <-closed:
		return true
	case <-w.done:
	}
	select {
	case <-closed: // by the last job
		return true
	default:
		return false
	}
}

// ticket is a queued job that can be taken back.
type ticket struct {
	worker *worker
	taken  atomic.Bool // by the worker, or back
	done   chan struct{}
}

// queue is do for a caller that waits for the job.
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

// await waits for the job. It returns platform.ErrVMBusy if the job has not begun within that time and never will; 0 is without a limit.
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
			return platform.ErrVMBusy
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

// workers carry out the pair's long operations, each those on one thing.
type workers struct {
	vm, path, arbiter *worker
	disk              *worker // what is written to the host's disk
}

func newWorkers() workers {
	return workers{vm: newWorker(), path: newWorker(), arbiter: newWorker(), disk: newWorker()}
}
