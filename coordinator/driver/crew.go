package driver

import "sync"

// crew counts the driver's goroutines, so that Close can wait for them. Unlike a sync.WaitGroup, it
// accepts new goroutines during Wait. That is needed because the loop and operators' requests may
// start some while the driver is being closed.
type crew struct {
	mu      sync.Mutex
	running int
	idle    chan struct{} // closed when the last running goroutine has ended
}

// Go runs work on a goroutine of its own.
func (c *crew) Go(work func()) {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running++; c.running == 1 {
		c.idle = make(chan struct{})
	}
	go func() {
		defer c.done()
		work()
	}()
}

func (c *crew) done() {
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.running--; c.running == 0 {
		close(c.idle)
	}
}

// Wait returns once there has been a moment at which none of the goroutines ran.
func (c *crew) Wait() {
	c.mu.Lock()
	idle := c.idle
	c.mu.Unlock()
	if idle != nil {
		<-idle
	}
}
