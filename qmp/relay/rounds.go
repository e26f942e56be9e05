package relay

import (
	"errors"
	"fmt"
	"os"
	"time"

	"colod/qmp/relay/differ"
)

const (
	// A round costs a round trip, and the network is idle while it begins. So the first bytes of a
	// checkpoint are sent directly: none after a round that found much, and more after each that did not.
	directLeast = 128 << 10
	directMost  = 2 << 20
	// Checkpoints that lack pages are kept as small as directMost, so they would never have a round
	// again. After probeEvery bytes on the wire, one therefore begins its round at directLeast.
	probeEvery = 8 << 20
	// openingSize is what is read at a time before the guest's memory begins, if a round is to follow at once.
	openingSize = 16 << 10
	// A round has found much if that is at least one of so many pages that it offered, and foundLeast.
	foundPart  = 4
	foundLeast = 128
	// roundPatience ends the offers of a round when QEMU writes nothing more. As a rule the parser sees
	// the end of the memory first, but it may be wrong, and QEMU would then wait for ever.
	roundPatience = 50 * time.Millisecond
)

// rounds sends digests in place of pages that the secondary's guest has already. See package differ.
type rounds struct {
	offerer *differ.Offerer // nil: the other relay does not take offers
	direct  uint64          // bytes on the wire after which a checkpoint goes on in rounds
	base    uint64          // bytes on the wire when the checkpoint began
	probed  uint64          // the same at the last round that began early in its checkpoint
}

// roundObserver is a [Memory] that wants to know how many pages each round has found.
type roundObserver interface {
	ObserveRound(offered, found int)
}

// isProbeDue reports whether a checkpoint that begins after so many bytes on the wire has to try digests.
func (r *rounds) isProbeDue(wire uint64) bool { return r.offerer != nil && wire >= r.probed+probeEvery }

// countDirect returns how many bytes of the present checkpoint are sent before its first round.
func (r *rounds) countDirect() uint64 {
	if r.isProbeDue(r.base) {
		return min(r.direct, directLeast)
	}
	return r.direct
}

// isFinding reports whether the last round has found much.
func (r *rounds) isFinding() bool { return r.offerer != nil && r.direct == 0 }

// isRoundDue reports whether the next bytes of the stream are sent in a round.
func (s *sender) isRoundDue() bool {
	r := &s.rounds
	if r.offerer == nil || s.choice.now.whole() {
		return false
	}
	s.inRound.Store(r.offerer.InMemory()) // before the phase is read, which may change at any moment
	if s.track.stats().Phase != Transferring || !r.offerer.InMemory() {
		r.base = s.wire.Load()
		s.inRound.Store(false)
		return false
	}
	direct := r.countDirect()
	due := s.wire.Load()-r.base >= direct
	if due && direct <= directLeast {
		r.probed = r.base
	}
	s.inRound.Store(due)
	return due
}

// sendRound moves the stream up to the end of the guest's memory, or as much as a round holds.
func (s *sender) sendRound() error {
	o := s.rounds.offerer
	o.Begin()
	readErr, err := s.offerPages()
	s.inRound.Store(false)
	if err != nil {
		return err
	}
	var offered, found int
	if s.coded, offered = o.Ask(s.coded[:0]); offered > 0 {
		if err := s.pass(s.coded); err != nil {
			return err
		}
		answer, err := s.awaitAnswer(s.answers)
		if err != nil {
			return fmt.Errorf("wait for the pages that the other node has: %w", err)
		}
		if found, err = o.TakeAnswer(answer); err != nil {
			return err
		}
	}
	s.track.sawEqual(uint64(found) * pageSize)
	s.rounds.judge(offered, found)
	if observer, ok := s.opt.Memory.(roundObserver); ok {
		observer.ObserveRound(offered, found)
	}
	for {
		if s.coded = o.Next(s.coded[:0]); len(s.coded) == 0 {
			return readErr
		}
		if err := s.pass(s.coded); err != nil {
			return err
		}
	}
}

// awaitAnswer waits for the other relay. QEMU's stream stands still meanwhile, as in a write that blocks.
func (s *sender) awaitAnswer(answers <-chan []byte) ([]byte, error) {
	s.writing.Store(true)
	defer s.writing.Store(false)
	select {
	case answer := <-answers:
		return answer, nil
	case <-s.group.Context().Done():
		return nil, s.group.Context().Err()
	}
}

// offerPages reads the stream of a round, and sends its offers. What was read before readErr still has to be sent.
func (s *sender) offerPages() (readErr, err error) {
	defer s.from.SetReadDeadline(time.Time{})
	o := s.rounds.offerer
	for room := o.Room(); len(room) > 0 && readErr == nil; room = o.Room() {
		if err := s.from.SetReadDeadline(time.Now().Add(roundPatience)); err != nil {
			return nil, err
		}
		var n int
		n, readErr = s.from.Read(room)
		now := time.Now()
		s.ahead.heard(now)
		s.forward.Add(uint64(n))
		s.track.sawForward(now)
		s.track.countZeros(room[:n])
		if s.coded = o.Hold(s.coded[:0], n); len(s.coded) > 0 {
			if err := s.pass(s.coded); err != nil {
				return nil, err
			}
		}
	}
	if errors.Is(readErr, os.ErrDeadlineExceeded) {
		readErr = nil
	}
	return readErr, nil
}

// judge sets how early the next round begins.
func (r *rounds) judge(offered, found int) {
	much := found >= max(foundLeast, offered/foundPart)
	if much {
		r.direct = 0
	} else {
		r.direct = min(max(2*r.direct, directLeast), directMost)
	}
	r.offerer.LeaveToRounds(much)
}

// answerOffers is the secondary's part of a round.
func (r *Relay) answerOffers(finder *differ.Finder, head, body []byte) error {
	if finder == nil {
		return errors.New("the other node offers pages, which this relay does not take")
	}
	if differ.IsMark(head) {
		return r.answerer.writeAnswer(nil)
	}
	answer, err := finder.TakeOffers(head, body)
	if err != nil || len(answer) == 0 {
		return err
	}
	return r.answerer.writeAnswer(answer)
}
