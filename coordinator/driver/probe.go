package driver

import (
	"sync"
	"time"
)

// probe reads the present state of a part of the driver that may hang, such as the loop. The caller
// waits for a limited time, and gets the last known state if there is no answer. While the part
// hangs, it gets no further questions.
type probe[T any] struct {
	limit time.Duration
	put   func(answer func(T)) // asks the part; it must not block
	gone  <-chan struct{}      // closed when the part has ended, and so never answers

	mu     sync.Mutex
	last   T
	silent time.Time // when the question was asked that has timed out; zero if there is none
}

// ask returns the part's answer. If there is none in time, it returns the last answer, and the time
// since which the part has not answered.
func (p *probe[T]) ask() (v T, silent time.Time) {
	p.mu.Lock()
	if !p.silent.IsZero() {
		defer p.mu.Unlock()
		return p.last, p.silent
	}
	p.mu.Unlock()
	began, answer := time.Now(), make(chan T, 1)
	p.put(func(v T) {
		p.mu.Lock()
		defer p.mu.Unlock()
		p.last, p.silent = v, time.Time{}
		answer <- v
	})
	t := time.NewTimer(p.limit)
	defer t.Stop()
	select {
	case v = <-answer:
		return v, time.Time{}
	case <-p.gone:
		p.mu.Lock()
		defer p.mu.Unlock()
		return p.last, time.Time{}
	case <-t.C:
	}
	p.mu.Lock()
	defer p.mu.Unlock()
	select {
	case v = <-answer: // the answer has just arrived
		return v, time.Time{}
	default:
	}
	if p.silent.IsZero() {
		p.silent = began
	}
	return p.last, p.silent
}
