package server

import (
	"sync"
	"time"
)

// cached holds a value that may be slow to get, such as the answer of a witness that is down.
// Readers get the previous value while the next one is loaded. Nothing is loaded while nobody
// reads.
type cached[T any] struct {
	mu      sync.Mutex
	value   T
	at      time.Time
	loading chan struct{} // closed at the end of the load; nil while no load is running
}

// get returns the value, and starts load in the background if the value is older than maxAge. It
// waits for that load only if the value is older than three times maxAge, and for at most wait.
func (c *cached[T]) get(maxAge, wait time.Duration, load func() T) T {
	return c.getWithin(maxAge, 3*maxAge, wait, load)
}

// getWithin is like get, but waits for the load if the value is older than maxStale.
func (c *cached[T]) getWithin(maxAge, maxStale, wait time.Duration, load func() T) T {
	c.mu.Lock()
	defer c.mu.Unlock()
	age := time.Since(c.at)
	if c.loading == nil && age > maxAge {
		done := make(chan struct{})
		c.loading = done
		go func() {
			defer close(done)
			value := load()
			c.mu.Lock()
			defer c.mu.Unlock()
			c.value, c.at, c.loading = value, time.Now(), nil
		}()
	}
	// If nobody has read for a while, the value may be days old. So wait for a new one.
	if done := c.loading; done != nil && age > maxStale {
		c.mu.Unlock()
		select {
		case <-done:
		case <-time.After(wait):
		}
		c.mu.Lock()
	}
	return c.value
}
