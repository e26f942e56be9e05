package relay

import (
	"cmp"
	"errors"
	"fmt"
	"os"
	"time"

	"colod/qmp/relay/differ"
)

// This file decides when a checkpoint uses rounds, and connects them to QEMU and the network. In a
// round, the primary's relay holds pages back and offers their digests. The secondary's relay
// answers which of these pages it has found in its own VM's memory, and those pages are not sent.
// Package differ has the protocol. The wire is the network between the hosts.

const (
	// A round costs a round trip, and the network is idle while it begins. So the first bytes of a
	// checkpoint are sent directly: none after a round that found much, and more after each that
	// did not.
	directLeast = 128 << 10
	directMost  = 2 << 20
	// Checkpoints that lack pages are kept as small as directMost, so they would never have a round
	// again. After probeEvery bytes on the wire, one checkpoint therefore begins its round at
	// directLeast.
	probeEvery = 8 << 20
	// openingSize is what is read at a time before the VM's memory begins, if a round is to follow
	// at once.
	openingSize = 16 << 10
	// A round has found much if it has found at least one in foundPart of the offered pages, and at
	// least foundLeast pages.
	foundPart  = 4
	foundLeast = 128
	// roundPatience ends the offers of a round when QEMU writes nothing more. As a rule the parser
	// sees the end of the memory first, but it may be wrong, and QEMU would then wait for ever.
	roundPatience = 50 * time.Millisecond
)

// rounds sends digests in place of pages that the secondary has already. See package differ.
type rounds struct {
	offerer *differ.Offerer // nil: the relay has no Key or no Memory
	overlap *differ.Rounds
	direct  uint64 // bytes on the wire after which a checkpoint continues in rounds
	base    uint64 // bytes on the wire when the checkpoint began
	probed  uint64 // base at the last round that began early in its checkpoint
}

// isProbeDue reports whether a checkpoint that begins when wire bytes have been sent has to try
// digests.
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

// sendRound moves the stream up to the end of the VM's memory, or as much as a round holds.
func (s *sender) sendRound() error {
	link := roundLink{sender: s}
	err := s.rounds.overlap.Send(&link)
	s.inRound.Store(false)
	return cmp.Or(err, link.readErr)
}

// roundLink is the [differ.Link] of one round.
type roundLink struct {
	*sender
	readErr error // what was read before it still has to be sent
}

func (l *roundLink) Read(room []byte) (n int, more bool) {
	if l.readErr = l.from.SetReadDeadline(time.Now().Add(roundPatience)); l.readErr != nil {
		return 0, false
	}
	n, err := l.from.Read(room)
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		l.readErr = err
	}
	l.countForward(n, time.Now())
	l.track.countZeros(room[:n])
	return n, err == nil
}

func (l *roundLink) Send(blocks []byte) ([]byte, error) { return l.send(blocks) }

func (l *roundLink) HasRoom() bool { return l.sending.HasRoom() }

func (l *roundLink) Receive(wait bool) (answer differ.Answer, err error) {
	if !wait && len(l.answers) == 0 {
		return answer, nil
	}
	if answer, err = l.awaitAnswer(l.answers); err != nil {
		err = fmt.Errorf("wait for the pages that the other host has: %w", err)
	}
	return answer, err
}

func (l *roundLink) Report(o differ.Outcome) {
	_ = l.from.SetReadDeadline(time.Time{}) // the connection has accepted a deadline before; if this fails, the next read fails too
	l.inRound.Store(false)
	l.track.sawEqual(uint64(o.Saved) * pageSize)
	l.rounds.judge(o.Offered, o.Found)
	l.opt.Memory.ObserveRound(o.Offered, o.Saved)
}

// awaitAnswer waits for the other relay. QEMU's stream waits meanwhile, as in a write that blocks.
func (s *sender) awaitAnswer(answers <-chan differ.Answer) (differ.Answer, error) {
	s.writing.Add(1)
	defer s.writing.Add(-1)
	select {
	case answer := <-answers:
		return answer, nil
	case <-s.group.Context().Done():
		return differ.Answer{}, s.group.Context().Err()
	}
}

// judge sets how early the next round begins.
func (r *rounds) judge(offered, found int) {
	if found >= max(foundLeast, offered/foundPart) {
		r.direct = 0
	} else {
		r.direct = min(max(2*r.direct, directLeast), directMost)
	}
}

// answerOffers is the secondary's part of a round.
func (r *Relay) answerOffers(finder *differ.Finder, head, body []byte) error {
	if finder == nil {
		return errors.New("the other host offers pages, which this relay does not take")
	}
	if differ.IsMark(head) {
		return r.answerer.writeAnswer(differ.Answer{})
	}
	answer, err := finder.TakeOffers(head, body)
	if err != nil || len(answer) == 0 {
		return err
	}
	return r.answerer.writeAnswer(differ.Answer{Bits: answer, Interim: differ.IsInterim(head)})
}
