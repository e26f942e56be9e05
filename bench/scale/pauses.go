package scale

import (
	"time"

	"colod/bench/report"
	"colod/bench/rig"
	"colod/internal/util/bounded"
)

// This file measures how long requested checkpoints pause an idle VM. A row is one measurement
// (scale.go). A subject is the VM under test, and a window collects the pauses of its checkpoints
// (subject.go).

const idleTitle = "idle"

func idleRow(z sizes) row {
	return row{"idle", pausesTable, idleTitle, time.Minute, func(t *rig.TB, s *subject, add addFunc) {
		s.measureRequested(t, add, z.requests/4, 50*time.Millisecond)
	}}
}

// measureRequested asks for checkpoints, as answers that differ would.
func (s *subject) measureRequested(t *rig.TB, add addFunc, n int, every time.Duration) {
	take := func(n int) (w window, began time.Time) {
		w, began = s.openWindow(t), time.Now()
		for range n {
			t.Must(bounded.Sleep(t.Context(), every))
			w.checkpoint()
		}
		return w, began
	}
	w, _ := take(3) // differences need pages that have been sent before
	w.close()
	w, began := take(n)
	pauses := w.close()
	add(pauseMS, pauses...)
	add(pausedShare, computeShare(pauses, time.Since(began)))
	if s.system.isColod() {
		s.logSteps(t, began)
	}
}

// logSteps logs the medians of the steps and sizes of the checkpoints since a time.
func (s *subject) logSteps(t *rig.TB, since time.Time) {
	var transfer, load, state, wire, equal []float64
	for _, c := range s.records(t) {
		if c.Time.After(since) {
			transfer, load = append(transfer, c.TransferMS), append(load, c.LoadMS)
			state, wire, equal = append(state, float64(c.Bytes>>10)), append(wire, float64(c.WireBytes>>10)), append(equal, float64(c.EqualBytes>>10))
		}
	}
	m := report.Median
	t.Logf("  medians: transfer %.1f, load %.1f ms; %.0f KiB of state, %.0f on the wire, %.0f found by digests", m(transfer), m(load), m(state), m(wire), m(equal))
}

// computeShare returns how much of a time the pauses have taken, in percent.
func computeShare(pauses []float64, within time.Duration) float64 {
	return 100 * sum(pauses) / milliseconds(within)
}

func sum(values []float64) (total float64) {
	for _, v := range values {
		total += v
	}
	return total
}
