package report

import (
	"math"
	"slices"
	"testing"
	"time"
)

// TestRatesOfAClockSetBack: a report each minute is 60 per hour, wherever in these two hours the
// clock was set back.
func TestRatesOfAClockSetBack(t *testing.T) {
	begin := time.Date(2026, 1, 2, 3, 4, 5, 0, time.UTC)
	for _, at := range []int{1, 60, 119} {
		var all []*Report
		for i := range 120 {
			r := &Report{Time: begin.Add(time.Duration(i) * time.Minute), Cause: Cause{Kind: KindHTTPDate}, Checkpoint: &Checkpoint{SharedBy: 1, StopMS: 1},
				Flow: Flow{Kind: "tcp", Service: "http", GuestPort: 80}, Reason: "payload"}
			if i >= at {
				r.Time = r.Time.Add(-3 * time.Hour)
			}
			all = append(all, addDateRemedy(r))
		}
		if s := Summarize(slices.Values(all), time.Time{}, time.Time{}); math.Abs(s.Total.PerHour.Count-60) > 2 {
			t.Errorf("set back after %d minutes: %.1f divergences per hour", at, s.Total.PerHour.Count)
		}
		s := Suggest(slices.Values(all))
		if len(s) != 1 || math.Abs(s[0].Saves.PerHour.Count-60) > 2 {
			t.Errorf("set back after %d minutes: suggestions %+v", at, s)
		}
	}
}
