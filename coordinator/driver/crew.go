package driver

import "sync"

// crew counts goroutines. Unlike a sync.WaitGroup it takes new ones while somebody waits: the loop and operators' requests start some while
// the driver is being closed.
type crew struct {
	mu      sync.Mutex
	running int
	idle    chan struct{} // closed when the last of those that run has ended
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

// Wait returns after a moment in which none ran.
func (c *crew) Wait() {
	c.mu.Lock()
	idle := c.idle
	c.mu.Unlock()
	if idle != nil {
		<-idle
	}
}
