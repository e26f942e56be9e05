package scale

import (
	"time"

	"colod/bench/report"
	"colod/bench/rig"
)

const (
	idleTitle = "idle"
	// requestEvery is the time from one requested checkpoint of a busy guest to the next.
	requestEvery = 250 * time.Millisecond
	pauseLimit   = time.Minute
)

func idleRow(z sizes) row {
	return row{"idle", pausesTable, idleTitle, pauseLimit, func(t *rig.TB, s *subject, add addFunc) {
		s.measureRequested(t, add, z.requests/4, 50*time.Millisecond)
	}}
}

// workRows are those of a guest that is busy with a program.
func workRows(name, title string, z sizes) []row {
	return []row{
		{name, pausesTable, title, pauseLimit, func(t *rig.TB, s *subject, add addFunc) {
			s.measureRequested(t, add, z.requests/8+1, requestEvery)
		}},
		{name + "-alone", pausesTable, title + " left alone", pauseLimit, func(t *rig.TB, s *subject, add addFunc) {
			w, began := s.openWindow(t), time.Now()
			t.Must(sleep(t.Context(), z.each*6/10))
			w.checkpoint()
			addPauses(add, w.close(), time.Since(began))
		}},
	}
}

// measureRequested asks for checkpoints, as answers that differ would.
func (s *subject) measureRequested(t *rig.TB, add addFunc, n int, every time.Duration) {
	take := func(n int) (w window, began time.Time) {
		w, began = s.openWindow(t), time.Now()
		for range n {
			t.Must(sleep(t.Context(), every))
			w.checkpoint()
		}
		return w, began
	}
	w, _ := take(3) // differences need pages that have been sent before
	w.close()
	w, began := take(n)
	addPauses(add, w.close(), time.Since(began))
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

func addPauses(add addFunc, pauses []float64, within time.Duration) {
	add(checkpointCount, float64(len(pauses)))
	add(pauseMS, pauses...)
	add(pausedShare, computeShare(pauses, within))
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
