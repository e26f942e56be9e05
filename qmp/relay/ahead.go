package relay

import (
	"errors"
	"io"
	"os"
	"time"

	"colod/internal/checkpoint/differ"
)

// Memory is the guest's main memory, read while the guest runs.
type Memory interface {
	io.ReaderAt
	io.Closer
	Name() string // as QEMU's stream has it
}

const (
	// aheadPages are looked at in one go, which must not keep a checkpoint waiting.
	aheadPages = 128
	// aheadCost is how many times as long as a look took nobody looks again: the reciprocal of the share of a processor.
	aheadCost = 8
	// aheadRound is the least time from one round through all pages to the next, if the round sent less than aheadMuch. It grows with the time
	// since the last checkpoint, to an eighth of it, so that an idle guest costs next to nothing.
	aheadRound  = 10 * time.Millisecond
	aheadGrowth = 8
	aheadMuch   = 64 << 10
	// aheadUnsent is the most that may be on its way to the other node before more is sent: a checkpoint would have to wait behind it.
	aheadUnsent = 32 << 10
	// aheadLeast is the least time between two looks.
	aheadLeast = time.Millisecond
	// A round pays if it sends aheadPays bytes for each page that it reads. At 1 Gbit/s, fewer take less time in a
	// checkpoint than the reading takes. Databases change so little in each page. After a round that did not pay,
	// the relay rests for restCost times as long as it has worked, and for longestRest at most.
	aheadPays   = 256
	restCost    = 128
	longestRest = time.Second
)

// foresight sends memory ahead that the guest has changed since the last checkpoint, while the stream stands still.
type foresight struct {
	memory *differ.Memory // nil: nothing is sent ahead
	next   time.Time      // look
	since  time.Time      // of the last checkpoint
	rested time.Time      // end of the rest after a round that did not pay
	round  aheadWork      // so far
}

// aheadWork is what some looks have done.
type aheadWork struct {
	pages, sent int
	took        time.Duration
}

// heard puts the next look off: a checkpoint is under way.
func (f *foresight) heard(now time.Time) {
	f.since, f.next = now, now.Add(max(aheadRound, f.rested.Sub(now)))
}

// planLook sets the time of the look after one that has just ended. A look at no pages ends a round.
func (f *foresight) planLook(now time.Time, look aheadWork) {
	r := aheadWork{f.round.pages + look.pages, f.round.sent + look.sent, f.round.took + look.took}
	wait := max(aheadCost*look.took, aheadLeast)
	if f.round = r; look.pages == 0 {
		f.round = aheadWork{}
		if r.sent < r.pages*aheadPays {
			f.rested = now.Add(min(restCost*r.took, longestRest))
			wait = max(wait, f.rested.Sub(now))
		}
		if r.sent < aheadMuch {
			wait = max(wait, aheadRound, now.Sub(f.since)/aheadGrowth)
		}
	}
	f.next = now.Add(wait)
}

// await waits for what QEMU writes, and sends pages ahead meanwhile.
func (s *sender) await(b []byte) (int, error) {
	for s.ahead.memory != nil && s.e.Watching() {
		idle := s.track.idle()
		if !idle {
			s.ahead.heard(time.Now())
		}
		if err := s.from.SetReadDeadline(s.ahead.next); err != nil {
			return 0, err
		}
		n, err := s.from.Read(b)
		_ = s.from.SetReadDeadline(time.Time{}) // it has just taken one
		if n > 0 || !errors.Is(err, os.ErrDeadlineExceeded) {
			return n, err
		}
		if !idle {
			continue
		}
		if err := s.sendAhead(); err != nil {
			return 0, err
		}
	}
	return s.from.Read(b)
}

func (s *sender) sendAhead() error {
	began := time.Now()
	if unsent(s.to) > aheadUnsent {
		s.ahead.next = began.Add(aheadLeast)
		return nil
	}
	var looked int
	s.coded, looked = s.e.Ahead(s.coded[:0], s.ahead.memory, aheadPages)
	if len(s.coded) > 0 {
		if err := s.pass(s.coded); err != nil {
			return err
		}
	}
	now := time.Now()
	s.ahead.planLook(now, aheadWork{pages: looked, sent: len(s.coded), took: now.Sub(began)})
	return nil
}
