package heartbeat

import (
	"slices"
	"testing"
	"time"
)

func TestLateness(t *testing.T) {
	s := testState(1)
	s.answered(0, 0, ms, nil)
	var got []Event
	now := time.Duration(0)
	for len(got) == 0 {
		now = min(now+50*ms, s.findLateness())
		got = s.reportLateness(now, got)
	}
	s.answered(now, 0, ms, nil)
	if got = s.reportLateness(now, got); now != 125*ms || !slices.Equal(got, []Event{lateness{"b", true}, lateness{"b", false}}) {
		t.Errorf("after %v: %v", now, got)
	}
}

func TestTroubleOfAPath(t *testing.T) {
	for name, c := range map[string]struct {
		answers func(ping int) int
		rtt     time.Duration // of all but the first
		want    string
	}{
		"healthy":       {func(int) int { return 1 }, 4 * ms, ""},
		"a queue":       {func(int) int { return 1 }, 10 * ms, "full"},
		"losses":        {func(n int) int { return min(n%50, 1) }, ms, "lossy"},
		"former losses": {func(n int) int { return min(n%50+n/400, 1) }, ms, ""},
		"one outage":    {func(n int) int { return min(n/100%8, 1) }, ms, ""},
		"late answers":  {func(n int) int { return []int{0, 0, 3, 1, 1}[n%5] }, ms, ""},
	} {
		s := testState(1)
		s.answered(0, 0, ms, nil)
		for n := range 1000 {
			s.pinged(0)
			for range c.answers(n) {
				s.answered(time.Duration(n)*50*ms, 0, c.rtt, nil)
			}
		}
		if got := s.status(time.Minute, 0).Trouble; got != c.want {
			t.Errorf("%s: %q, want %q", name, got, c.want)
		}
	}
}
