package report

import "time"

// SetBack adds up how far a host's clock was set back between records that followed each other. The
// time that they cover is longer by it than their times say.
type SetBack struct {
	By   time.Duration
	last time.Time
}

// leastSetBack is longer than a report may be written after later ones.
const leastSetBack = time.Minute

// Next takes the time of the next record.
func (s *SetBack) Next(t time.Time) {
	if d := s.last.Sub(t); d > leastSetBack {
		s.By += d
	}
	s.last = t
}
