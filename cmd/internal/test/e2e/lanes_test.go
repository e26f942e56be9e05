package e2e

import (
	"flag"
	"runtime"
	"sync"
	"sync/atomic"
	"testing"
	"time"
)

// lanes are the labs that run at once. While one test waits, another one uses the processors.
var lanes chan struct{}

// beginLanes makes as many lanes as -parallel says, but at most four, because each needs memory.
// Campaigns measure times, so they get one. The testing package starts all tests at once, because
// it does not know which of them wait for the shared lab.
func beginLanes() {
	flag.Parse()
	n := min(4, flag.Lookup("test.parallel").Value.(flag.Getter).Get().(int), runtime.NumCPU())
	if long {
		n = 1
	}
	lanes = make(chan struct{}, n)
	if err := flag.Set("test.parallel", "1000"); err != nil {
		panic(err)
	}
}

// lengthy are the tests that take minutes, and have no lane yet.
var lengthy sync.WaitGroup

// beside runs the test in a lab of its own, beside others.
func beside(t *testing.T) {
	needLab(t)
	t.Parallel()
	lengthy.Wait()
	takeLane(t)
}

// besideEarly is beside for a test that takes minutes. If it began last, it would keep the run
// going while the other lanes are empty.
func besideEarly(t *testing.T) {
	needLab(t)
	lengthy.Add(1)
	defer lengthy.Done()
	t.Parallel()
	takeLane(t)
}

func takeLane(t *testing.T) {
	lanes <- struct{}{}
	t.Cleanup(func() { <-lanes })
	timed(t)
}

// timed logs how long the test takes. What the testing package says includes the wait for a lane.
func timed(t *testing.T) {
	began := time.Now()
	t.Cleanup(func() { t.Logf("it took %.0f s", time.Since(began).Seconds()) })
}

var (
	sharedTurn sync.Mutex   // of the test that uses the shared lab
	sharers    atomic.Int32 // tests that use it now or later
)

// sharing runs the test beside others, but alone in the shared lab. Such tests follow each other in
// one lane, from the beginning, because no test gets past Parallel before all have come there. The
// last one takes the shared lab down.
func sharing(t *testing.T) {
	needLab(t)
	if sharers.Add(1) == 1 {
		lanes <- struct{}{}
	}
	t.Parallel()
	sharedTurn.Lock()
	t.Cleanup(sharedTurn.Unlock)
	t.Cleanup(func() {
		if sharers.Add(-1) == 0 {
			shared.down()
			<-lanes
		}
	})
	timed(t)
}
