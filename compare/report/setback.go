package report

import "time"

// SetBack adds up how far a host's clock was set back between consecutive records, such as the
// reports of divergences. The period that the records cover is longer by that sum, By, than their
// timestamps show.
type SetBack struct {
	By   time.Duration
	last time.Time
}

// leastSetBack is the step backwards above which the clock counts as set back. Smaller steps are
// normal, because a report that waits for its checkpoint can be written after newer reports.
const leastSetBack = time.Minute

// Next takes the time of the next record.
func (s *SetBack) Next(t time.Time) {
	if d := s.last.Sub(t); d > leastSetBack {
		s.By += d
	}
	s.last = t
}
