package qmp

import (
	"testing"
	"time"
)

// TestRest: the time left counts what the VM changes meanwhile, and no time is reported when the
// copy does not catch up.
func TestRest(t *testing.T) {
	for _, c := range []struct {
		left, rate, changes int64
		want                time.Duration
	}{
		{1000, 0, 0, 0},
		{1000, 100, 0, 10 * time.Second},
		{1000, 100, 50, 20 * time.Second},
		{1000, 100, 95, 0},
		{1000, 100, 300, 0},
	} {
		if got := (&FirstCopy{Left: c.left, Rate: c.rate, Changes: c.changes}).Rest(); got != c.want {
			t.Errorf("%+v: %v", c, got)
		}
	}
}

// TestDowntimeStaysShort: a long first copy does not end with a long pause, unless slowing the VM
// has not helped.
func TestDowntimeStaysShort(t *testing.T) {
	for _, c := range []struct {
		name     string
		copy     FirstCopy
		maxPause time.Duration
		want     int
	}{
		{"the first pass over a large memory", FirstCopy{}, 90 * time.Millisecond, downtimeFirst},
		{"a busy guest", FirstCopy{Changes: 1 << 30, Throttled: 80}, 90 * time.Millisecond, 60},
		{"the same without a bound", FirstCopy{Changes: 1 << 30, Throttled: 80}, 0, downtimeMost},
		{"a guest that outruns the copy at its slowest", FirstCopy{Changes: 1 << 30, Throttled: throttleMost}, 90 * time.Millisecond, downtimeLast},
	} {
		w, now := copyWatch{downtime: downtimeFirst, last: c.copy}, time.Now()
		for range 600 {
			now = now.Add(time.Second)
			w.raiseDowntime(now, c.maxPause)
		}
		if w.downtime != c.want {
			t.Errorf("%s: %d ms after ten minutes, want %d", c.name, w.downtime, c.want)
		}
	}
}
