package tally

import (
	"math"
	"sync"
	"time"

	"colod/coordinator/api"
)

// Rate tells how fast something long goes on, from the last half minute of it. The zero value is ready; it is safe for use by
// many goroutines.
type Rate struct {
	mu    sync.Mutex
	marks []mark
	moved time.Time // when more was done last; zero before the first note
}

type mark struct {
	at   time.Time
	done int64
}

const (
	rateWindow = 30 * time.Second
	rateStep   = time.Second // between two marks that are kept
	stallAfter = 10 * time.Second
)

// Note says how much is done now.
func (r *Rate) Note(now time.Time, done int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.marks); n == 0 || done != r.marks[n-1].done {
		r.moved = now
	}
	if n := len(r.marks); n > 0 && done < r.marks[n-1].done {
		r.marks = r.marks[:0] // it has begun again
	}
	if n := len(r.marks); n > 1 && now.Sub(r.marks[n-2].at) < rateStep {
		r.marks[n-1] = mark{now, done}
	} else {
		r.marks = append(r.marks, mark{now, done})
	}
	for len(r.marks) > 2 && now.Sub(r.marks[1].at) >= rateWindow {
		r.marks = append(r.marks[:0], r.marks[1:]...)
	}
}

// Reset begins anew.
func (r *Rate) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.marks, r.moved = r.marks[:0], time.Time{}
}

// Pace is how fast something goes on of which so much is to be done.
func (r *Rate) Pace(total int64) api.Pace {
	r.mu.Lock()
	moved := r.moved
	r.mu.Unlock()
	if still := time.Since(moved); !moved.IsZero() && still >= stallAfter {
		return api.Pace{Stalled: int64(still / time.Second)}
	}
	rate, left := r.Left(total)
	return api.Pace{Rate: rate, Left: int64(left / time.Second)}
}

// Left is how much is done per second, and how long the rest takes at that rate; 0 is not known.
func (r *Rate) Left(total int64) (perSecond int64, left time.Duration) {
	r.mu.Lock()
	defer r.mu.Unlock()
	n := len(r.marks)
	if n < 2 {
		return 0, 0
	}
	first, last := r.marks[0], r.marks[n-1]
	took := last.at.Sub(first.at).Seconds()
	if took < 0.1 || last.done <= first.done {
		return 0, 0
	}
	speed := float64(last.done-first.done) / took
	return int64(math.Round(speed)), time.Duration(float64(max(total-last.done, 0)) / speed * float64(time.Second)).Round(time.Second)
}
