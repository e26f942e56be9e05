package tally

import (
	"math"
	"sync"
	"time"

	"colod/coordinator/api"
)

// Rate measures how fast a long operation, such as a disk copy, progresses. It uses the last half
// minute. The zero value is ready to use, and is safe for use by many goroutines.
type Rate struct {
	mu    sync.Mutex
	marks []mark
	moved time.Time // when the operation last made progress; zero before the first Note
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

// Note records how much of the operation is done at the time now.
func (r *Rate) Note(now time.Time, done int64) {
	r.mu.Lock()
	defer r.mu.Unlock()
	if n := len(r.marks); n == 0 || done != r.marks[n-1].done {
		r.moved = now
	}
	if n := len(r.marks); n > 0 && done < r.marks[n-1].done {
		r.marks = r.marks[:0] // the operation has begun again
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

// Reset forgets all progress, for a new operation.
func (r *Rate) Reset() {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.marks, r.moved = r.marks[:0], time.Time{}
}

// Pace returns the speed and the remaining time of an operation of size total, or for how long it
// has stalled.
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

// Left returns how much is done per second, and how long the rest of total takes at that rate. 0
// means not known.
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
