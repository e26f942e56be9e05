package pollset

import (
	"sync"
	"testing"

	"colod/internal/test/must"
)

// TestCalls: every call that was taken is run by the goroutine that waits, also those that calls
// post, until the end.
func TestCalls(t *testing.T) {
	set := newSet(t)
	c, err := NewCalls()
	must.OK(t, err)
	done := make(chan struct{})
	go func() {
		defer close(done)
		defer c.End()
		for {
			set.Clear()
			c.Watch(set)
			if err := set.Wait(-1); err != nil {
				t.Error(err)
				return
			}
			if !c.Run(set) {
				return
			}
		}
	}()
	const each = 1000
	ran := 0 // the goroutine's alone
	var work sync.WaitGroup
	for range 4 {
		work.Go(func() {
			var all sync.WaitGroup
			for range each {
				all.Add(2)
				if !c.Post(func() {
					ran++
					all.Done()
					if !c.Post(func() { ran++; all.Done() }) {
						t.Error("a call within a call was refused")
					}
				}) {
					t.Error("a call was refused")
				}
			}
			all.Wait()
		})
	}
	work.Wait()
	c.Close()
	c.Close()
	<-done
	if ran != 4*2*each {
		t.Errorf("%d calls were run", ran)
	}
	if c.Post(func() { t.Error("run after the end") }) {
		t.Error("a call was taken after the end")
	}
	c.Close()
}
