package driver

import (
	"sync/atomic"
	"testing"
)

// Work that begins while the driver waits for its watchers ends no daemon, and what began before is
// waited for.
func TestWatchersBeginDuringTheWait(t *testing.T) {
	var d Driver
	for range 20_000 {
		var early, late atomic.Bool
		begun := make(chan struct{})
		d.watchers.Go(func() { early.Store(true) })
		go func() {
			d.watchers.Go(func() { late.Store(true) })
			close(begun)
		}()
		if d.watchers.Wait(); !early.Load() {
			t.Fatal("the wait ended before work that had begun")
		}
		<-begun
		if d.watchers.Wait(); !late.Load() {
			t.Fatal("the second wait ended before late work")
		}
	}
}
