package replay

import (
	"errors"
	"iter"
	"math"

	"golang.org/x/sys/unix"
)

// clock runs tasks one at a time on the caller's locked thread, as if each had a core. Its time is in ms.
type clock struct {
	now     float64
	tasks   []*task
	running *task
}

// task is a thread of QEMU, a goroutine of a relay, or a wire.
type task struct {
	resume func() (struct{}, bool)
	stop   func()
	yield  func(struct{}) bool
	wake   float64
	ready  func() bool // nil: it only waits for wake
}

// errStopped unwinds a task that waits when the run ends.
var errStopped = errors.New("stopped")

func (c *clock) start(body func()) {
	t := &task{wake: c.now}
	t.resume, t.stop = iter.Pull(func(yield func(struct{}) bool) {
		defer func() {
			if why := recover(); why != nil && why != any(errStopped) {
				panic(why)
			}
		}()
		t.yield = yield
		body()
		t.wake = math.Inf(1)
	})
	c.tasks = append(c.tasks, t)
}

// run returns when no task can go on.
func (c *clock) run() {
	for {
		var next *task
		for _, t := range c.tasks {
			if !math.IsInf(t.wake, 1) && (t.ready == nil || t.ready()) && (next == nil || t.wake < next.wake) {
				next = t
			}
		}
		if next == nil {
			break
		}
		c.now, c.running = max(c.now, next.wake), next
		next.resume()
	}
	for _, t := range c.tasks {
		t.stop()
	}
}

func (c *clock) suspend(wake float64, ready func() bool) {
	t := c.running
	if t.wake, t.ready = wake, ready; !t.yield(struct{}{}) {
		panic(errStopped)
	}
}

// spend keeps the running task busy.
func (c *clock) spend(ms float64) { c.suspend(c.now+ms, nil) }

// await blocks the running task until ready. If it has to sleep, waking it takes time.
func (c *clock) await(ready func() bool) {
	if !ready() {
		c.suspend(c.now, ready)
		c.spend(perWakeUp)
	}
}

// readThreadTime returns the processor time of the calling thread.
func readThreadTime() float64 {
	var t unix.Timespec
	_ = unix.ClockGettime(unix.CLOCK_THREAD_CPUTIME_ID, &t) // Linux always has this clock
	return float64(t.Nano()) / 1e6
}
