package relay

import (
	"sync"
	"sync/atomic"
)

// This file runs one step of a stream's work on another core, in order and with bounded memory.
//
// Waking a goroutine takes longer than a small piece of work, and much longer on a busy host. So
// the caller decides for each buffer whether it is handed over, or worked on in the caller's
// goroutine.

const (
	// stageDepth is how many buffers a stage holds, including the one that it works on.
	stageDepth = 4
	// stageWorthFrom is the length, in bytes, from which a burst of the stream gains by being
	// handed over.
	stageWorthFrom = 1 << 20
)

// stage calls a function for each buffer. Only one goroutine at a time may use it.
type stage struct {
	work        func([]byte) error
	queue, free chan []byte
	pending     sync.WaitGroup
	failure     atomic.Pointer[error]
	done        chan struct{}
}

// startStage returns a stage that must be closed. After work has failed, it is not called again. If
// that happens on the stage's goroutine, onFailure is called there, to wake a caller that waits for
// input.
func startStage(work func([]byte) error, onFailure func(error)) *stage {
	s := &stage{work: work, queue: make(chan []byte, stageDepth), free: make(chan []byte, stageDepth), done: make(chan struct{})}
	for range stageDepth {
		s.free <- nil
	}
	go func() {
		defer close(s.done)
		for b := range s.queue {
			if s.err() == nil {
				if err := s.run(b); err != nil {
					onFailure(err)
				}
			}
			s.free <- b
			s.pending.Done()
		}
	}()
	return s
}

func (s *stage) run(b []byte) error {
	err := s.work(b)
	if err != nil {
		failure := err // only this copy is allocated
		s.failure.Store(&failure)
	}
	return err
}

func (s *stage) err() error {
	if failure := s.failure.Load(); failure != nil {
		return *failure
	}
	return nil
}

// Pass has b worked on after all earlier buffers, and returns an empty buffer for the next bytes.
// With handOver, b belongs to the stage from now on, and Pass only waits while the stage is full.
func (s *stage) Pass(b []byte, handOver bool) (next []byte, err error) {
	if !handOver {
		if err := s.Drain(); err != nil {
			return b[:0], err
		}
		return b[:0], s.run(b)
	}
	next = <-s.free
	s.pending.Add(1)
	s.queue <- b
	return next[:0], s.err()
}

// HasRoom reports whether a buffer can be handed over without waiting.
func (s *stage) HasRoom() bool { return len(s.free) > 0 }

// Drain waits until all buffers are done.
func (s *stage) Drain() error {
	s.pending.Wait()
	return s.err()
}

// Close waits until all buffers are done, and ends the goroutine.
func (s *stage) Close() {
	close(s.queue)
	<-s.done
}
