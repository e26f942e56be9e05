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
	for work, want := range map[time.Duration]pace.Part{step: pace.OtherQEMU, time.Second: pace.None} {
		for _, timeout := range []time.Duration{200 * time.Millisecond, time.Second, 5 * time.Second} {
			var w waits
			var judge pace.Judge
			var verdict pace.Verdict
			pass := func(span time.Duration, turn pace.Turn) {
				s := pace.Sample{Session: w.readCounters()}
				s.Name, s.Turn, s.Checkpoints = "s", turn, s.LateCheckpoints+1
				for range span / step {
					verdict = judge.Look(step, s)
				}
			}
			for range 200 {
				pass(work+timeout, pace.NoCheckpoint)
				w.takeDivergence(&compare.Divergence{Reason: compare.ReasonSilenceSecondary})
				pass(checkpoint, pace.OtherTurn)
				w.takeCheckpoint(timeout)
			}
			if verdict.Part != want {
				t.Errorf("timeout %v, work %v: %+v, want part %d", timeout, work, verdict, want)
			}
		}
	}
}
