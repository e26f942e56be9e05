package driver

import (
	"testing"
	"time"

	"colod/compare"
	"colod/coordinator/driver/supervise/lag"
)

// TestTimeoutDecidesNoVerdict: each answer waits for the whole comparison timeout, and the VM then
// works for some time. A longer timeout neither excuses the secondary nor blames it.
func TestTimeoutDecidesNoVerdict(t *testing.T) {
	const step, checkpoint = 10 * time.Millisecond, 200 * time.Millisecond
	for work, want := range map[time.Duration]lag.Part{step: lag.OtherQEMU, time.Second: lag.None} {
		for _, timeout := range []time.Duration{200 * time.Millisecond, time.Second, 5 * time.Second} {
			var w waits
			var judge lag.Judge
			var verdict lag.Verdict
			pass := func(span time.Duration, turn lag.Turn) {
				s := lag.Sample{Session: w.readCounters()}
				s.Name, s.Turn, s.Checkpoints = "s", turn, s.LateCheckpoints+1
				for range span / step {
					verdict = judge.Look(step, s)
				}
			}
			for range 200 {
				pass(work+timeout, lag.NoCheckpoint)
				w.takeDivergence(&compare.Divergence{Reason: compare.ReasonSilenceSecondary})
				pass(checkpoint, lag.OtherTurn)
				w.takeCheckpoint(timeout)
			}
			if verdict.Part != want {
				t.Errorf("timeout %v, work %v: %+v, want part %d", timeout, work, verdict, want)
			}
		}
	}
}
