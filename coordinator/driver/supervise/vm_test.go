package supervise

import (
	"context"
	"sync/atomic"
	"testing"
	"time"
)

// TestChecksDoNotPileUp: a data path that hangs is asked once, not at every check.
func TestChecksDoNotPileUp(t *testing.T) {
	var asked atomic.Int32
	end := make(chan struct{})
	p := (*Supervisor)(nil).OfVM(VMOptions{Data: func() { asked.Add(1); <-end }})
	for range 20 {
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Millisecond)
		if p.checkDataPath(ctx) == nil {
			t.Error("a hung data path answers")
		}
		cancel()
	}
	if n := asked.Load(); n > 1 {
		t.Errorf("asked %d times", n)
	}
	close(end)
	if err := p.checkDataPath(t.Context()); err != nil {
		t.Error(err)
	}
}
