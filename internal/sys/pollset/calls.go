package pollset

import (
	"os"
	"sync"

	"golang.org/x/sys/unix"
)

// Calls are functions that other goroutines want run by the one that waits with a Set.
type Calls struct {
	fd int // readable when there is something to do

	mu     sync.Mutex // held for moments only
	queue  []func()
	closed bool
}

// NewCalls makes an empty queue.
func NewCalls() (*Calls, error) {
	fd, err := unix.Eventfd(0, unix.EFD_NONBLOCK|unix.EFD_CLOEXEC)
	if err != nil {
		return nil, os.NewSyscallError("eventfd", err)
	}
	return &Calls{fd: fd}, nil
}

// Post queues fn. It reports whether fn will be run, unless Close comes first.
func (c *Calls) Post(fn func()) bool {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.closed {
		return false
	}
	c.queue = append(c.queue, fn)
	if len(c.queue) == 1 {
		c.wake()
	}
	return true
}

func (c *Calls) wake() {
	one := [8]byte{1}
	unix.Write(c.fd, one[:]) // fails only when a wake-up is pending already
}

// Close refuses further calls and makes Run report the end. It may be called again.
func (c *Calls) Close() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if !c.closed {
		c.closed = true
		c.wake()
	}
}

// Watch adds the queue to the list of s.
func (c *Calls) Watch(s *Set) { s.Add(c.fd, In, c) }

// Run runs what is queued, if the last Wait of s found something. It reports false after Close.
func (c *Calls) Run(s *Set) bool {
	if !s.Ready(c.fd) {
		return true
	}
	var drain [8]byte
	unix.Read(c.fd, drain[:])
	for {
		c.mu.Lock()
		queue, closed := c.queue, c.closed
		c.queue = nil
		c.mu.Unlock()
		if len(queue) == 0 {
			return !closed
		}
		for _, fn := range queue {
			fn()
		}
	}
}

// End frees the queue. The goroutine that runs the calls does this last.
func (c *Calls) End() {
	c.mu.Lock()
	defer c.mu.Unlock()
	c.closed, c.queue = true, nil
	unix.Close(c.fd)
}
