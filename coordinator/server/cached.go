package server

import (
	"sync"
	"time"
)

// cached is a value that may be slow to get, such as the answer of a witness that is down. Readers
// get the last one while the next is loaded, and nothing is loaded while nobody reads.
type cached[T any] struct {
	mu      sync.Mutex
	value   T
	at      time.Time
	loading chan struct{} // closed at the end of the load; nil while there is none
}

// get waits only if there is no recent value, and for at most wait.
func (c *cached[T]) get(maxAge, wait time.Duration, load func() T) T {
	return c.getWithin(maxAge, 3*maxAge, wait, load)
}

// getWithin is get for which a value is recent until it is maxStale old.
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
	// A value from before a pause of the readers may be days old, so it counts as none.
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
