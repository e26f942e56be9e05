package priority

import (
	"runtime"
	"sync/atomic"
	"testing"
	"time"

	"colod/internal/test/need"
)

// TestCalmLetsCollect: Calm's goroutine keeps no garbage collection from its end, also while other
// threads want the processors.
func TestCalmLetsCollect(t *testing.T) {
	need.Time(t)
	Calm()
	var end atomic.Bool
	defer end.Store(true)
	for range runtime.NumCPU() {
		go func() {
			for !end.Load() {
			}
		}()
	}
	for i := range 100 {
		began := time.Now()
		runtime.GC()
		if took := time.Since(began); took > 10*time.Second {
			t.Fatalf("collection %d took %s", i, took)
		}
	}
}
