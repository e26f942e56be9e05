package alerts

import "time"

// Some alerts depend on how much a counter has grown lately. A host also evaluates the alerts
// itself, without Prometheus, so this file keeps the counters' earlier values.

// pointsPerSpan is how finely the past of a counter is kept.
const pointsPerSpan = 20

// counters remember the recent past of counters, as Prometheus does for increase and rate.
type counters struct {
	now    time.Time
	series map[string]*series
}

type series struct {
	points  []point // oldest first
	last    uint64
	changes uint64
	used    time.Time
}

type point struct {
	at    time.Time
	value uint64
}

// advance begins an evaluation. It forgets the series that the last evaluation did not use, such as
// those of removed VMs.
func (c *counters) advance(now time.Time) {
	for key, s := range c.series {
		if s.used.Before(c.now) {
			delete(c.series, key)
		}
	}
	c.now = now
}

// get returns the series of a key. A new series begins with first as its last value.
func (c *counters) get(key string, first uint64) *series {
	s := c.series[key]
	if s == nil {
		if c.series == nil {
			c.series = map[string]*series{}
		}
		s = &series{points: []point{{c.now, 0}}, last: first}
		c.series[key] = s
	}
	s.used = c.now
	return s
}

// increase returns how much a counter has grown within span. It must be called in each evaluation.
// Counters begin at 0 when colod starts, so all of the first value counts as growth.
func (c *counters) increase(key string, value uint64, span time.Duration) uint64 {
	return c.get(key, 0).add(c.now, value, span)
}

// changes returns how often a value has changed within span.
func (c *counters) changes(key string, value uint64, span time.Duration) uint64 {
	s := c.get(key, value)
	if value != s.last {
		s.last = value
		s.changes++
	}
	return s.add(c.now, s.changes, span)
}

func (s *series) add(now time.Time, value uint64, span time.Duration) uint64 {
	switch newest := s.points[len(s.points)-1]; {
	case value < newest.value: // the counter was reset
		s.points = []point{{now, 0}}
	case now.Sub(newest.at) >= span/pointsPerSpan:
		s.points = append(s.points, point{now, value})
	}
	for len(s.points) > 1 && now.Sub(s.points[1].at) >= span {
		s.points = s.points[1:]
	}
	return value - s.points[0].value
}
