package cadence

import (
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/platform"
)

type bufferedPath struct {
	platform.GuestPath
	buffered bool
}

func (p *bufferedPath) SetBuffered(on bool)          { p.buffered = on }
func (*bufferedPath) Waits() (uint64, time.Duration) { return 0, 0 }
func (*bufferedPath) WarmUp() time.Duration          { return 0 }

// TestChangeOfMode: a checkpoint that began before the return to lockstep opens one more epoch, whose
// output must not wait for the idle interval.
func TestChangeOfMode(t *testing.T) {
	describe := func(mode string, idle time.Duration) *config.Pair {
		return &config.Pair{Mode: mode, Checkpoint: config.Checkpoint{IdleInterval: config.Duration(idle)}}
	}
	path := &bufferedPath{}
	c := New(describe("lockstep", time.Minute), path, zerolog.Nop())
	c.Begin()
	if _, talking := c.Reconfigure(describe("epoch", time.Minute), time.Second); !path.buffered || talking == 0 || c.Mode() != "epoch" {
		t.Errorf("in epochs: buffered %v, interval %v, mode %s", path.buffered, talking, c.Mode())
	}
	if c.Reconfigure(describe("lockstep", time.Hour), 2*time.Second); path.buffered {
		t.Error("lockstep is buffered")
	}
	first, _ := c.Checkpoint(3*time.Second, time.Millisecond, false, 0)
	second, _ := c.Checkpoint(4*time.Second, time.Millisecond, false, 0)
	if first > 100*time.Millisecond || second != time.Hour {
		t.Errorf("the intervals after the return to lockstep are %v and %v", first, second)
	}
}
