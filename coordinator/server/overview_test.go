package server

import (
	"testing"
	"testing/synctest"
	"time"
)

// TestCachedDoesNotWait: a witness that is down delays no reader who has a recent value.
func TestCachedDoesNotWait(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var c cached[int]
		if got := c.get(time.Minute, time.Second, func() int { return 1 }); got != 1 {
			t.Errorf("the first value is %d", got)
		}
		time.Sleep(2 * time.Minute)
		began, slow := time.Now(), make(chan int)
		if got := c.get(time.Minute, time.Second, func() int { return <-slow }); got != 1 || time.Since(began) > 0 {
			t.Errorf("during a load: %d after %s", got, time.Since(began))
		}
		slow <- 2
		synctest.Wait()
		if got := c.get(time.Minute, time.Second, nil); got != 2 {
			t.Errorf("after the load: %d", got)
		}
	})
}
