package coarse

import (
	"sync"
	"testing"
	"testing/synctest"
	"time"
)

const ms = time.Millisecond

func TestShorten(t *testing.T) {
	for _, c := range []struct{ now, wait, want time.Duration }{
		{0, 25 * ms, 25 * ms},
		{3 * ms, 25 * ms, 22 * ms},
		{3 * ms, time.Second, 997 * ms},
		{24*ms + ms/2, 25 * ms, 25*ms + ms/2},
		{130 * ms, time.Second, 870 * ms},
		{130 * ms, 500 * ms, 370 * ms},
		{130 * ms, 100 * ms, 95 * ms},
		{3 * ms, 40 * ms, 40 * ms},
		{3 * ms, 0, 0},
	} {
		synctest.Test(t, func(t *testing.T) {
			time.Sleep(c.now)
			if got := Shorten(c.wait); got != c.want {
				t.Errorf("%v at %v: %v, want %v", c.wait, c.now, got, c.want)
			}
		})
	}
}

// Loops that begin at different times wake no more often than the fastest one, and keep their rates.
func TestLoopsWakeTogether(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var mu sync.Mutex
		var loops sync.WaitGroup
		began, moments := time.Now(), map[time.Duration]bool{}
		for i, period := range []time.Duration{25 * ms, 50 * ms, 100 * ms, 200 * ms, time.Second} {
			loops.Go(func() {
				time.Sleep(time.Duration(i) * 3 * ms)
				for range time.Second / period {
					<-After(period)
					mu.Lock()
					moments[time.Since(began)] = true
					mu.Unlock()
					time.Sleep(ms) // the work
				}
				if took := time.Since(began); took != time.Second+ms {
					t.Errorf("the loop of %v has taken %v", period, took)
				}
			})
		}
		if loops.Wait(); len(moments) != 40 {
			t.Errorf("%d wake-ups in a second", len(moments))
		}
	})
}
