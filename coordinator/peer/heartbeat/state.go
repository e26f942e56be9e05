package heartbeat

import (
	"fmt"
	"slices"
	"time"
)

// This file is the pure core of the package. From pings, answers and the passing of time it decides
// whether each path and the peer are up, and generates the events.
//
// A peer is another host, and a path is one network route to it. Silence is the time without an
// answer to a ping. It counts only while this host is awake, so that a host which was suspended or
// starved of its processor does not take the peer for dead.

// Event is one of PathUp, PathDown, PeerUp, PeerDown, Restarted.
type Event interface{ event() }

// The events. A peer and its paths are neither up nor down until the first answer: there is no
// PeerDown of a peer that has never answered.
type (
	// PathUp says that answers come over a path, for the first time or again.
	PathUp struct {
		Peer string
		Path int // 0 is the path of the peer's first address
	}
	// PathDown says that a path was silent for the timeout.
	PathDown struct {
		Peer   string
		Path   int
		Alone  bool // no other path to this peer is up
		Reason string
	}
	// PeerUp comes with the first path that is up, or the first answer after
	// PeerDown.
	PeerUp struct{ Peer string }
	// PeerDown says that all paths were silent for the timeout.
	PeerDown struct {
		Peer   string
		Reason string
	}
	// Restarted says that the service's process had ended and another one has
	// taken its place: all keys are forgotten, and new ones have to be made by
	// new connections.
	Restarted struct{}
	// lateness is for Options.Late.
	lateness struct {
		Peer   string
		IsLate bool
	}
)

func (PathUp) event()    {}
func (PathDown) event()  {}
func (PeerUp) event()    {}
func (PeerDown) event()  {}
func (Restarted) event() {}
func (lateness) event()  {}

const (
	// answersToRecover is how many answers in a row a path that was down needs to be up.
	answersToRecover = 3
	// rttSamples is how many round trips the quantiles are made of.
	rttSamples = 512
	// A path is "full" if most round trips wait fullQueue in a queue. The traffic of colod's own
	// copies stays below that. A path is "lossy" from manyLosses on, which is about 0.5 % of its
	// packets.
	fullQueue  = 5 * time.Millisecond
	manyLosses = 5
)

// state is what is known of one peer. It is pure; times come in, measured from
// an arbitrary start with a clock that stands still while the host is
// suspended (CLOCK_MONOTONIC).
type state struct {
	name     string
	interval time.Duration
	timeout  time.Duration

	looked  time.Duration // when silence was last counted
	silence time.Duration // time awake since an answer came over any path
	known   bool          // an answer has come once
	up      bool
	isLate  bool // as last reported
	paths   []pathState
}

type pathState struct {
	silence  time.Duration // time awake since the last answer
	unheard  time.Duration // time awake since the last authentic packet
	known    bool
	up       bool
	row      int // answers in a row since the path was down
	sent     uint64
	answered uint64
	lastAt   time.Duration // of the last answer
	worst    time.Duration // longest silence that an answer ended while the path was up
	rtt      [rttSamples]time.Duration
	open     [rttSamples]uint64 // how many pings had no answer, at each sample of rtt
	leastRTT time.Duration
	rtts     uint64
}

func newState(name string, interval, timeout, now time.Duration, paths int) *state {
	return &state{name: name, interval: interval, timeout: timeout, looked: now, paths: make([]pathState, paths)}
}

// maxStep is the most silence that one call of advance can add. A host that is awake calls look at
// least once per interval.
func (s *state) maxStep() time.Duration { return s.interval + s.interval/2 }

// advance counts the time since the last look as silence, as far as this host
// was awake.
func (s *state) advance(now time.Duration) {
	step := now - s.looked
	if step <= 0 {
		return
	}
	s.looked = now
	step = min(step, s.maxStep())
	s.silence += step
	for i := range s.paths {
		s.paths[i].silence += step
		s.paths[i].unheard += step
	}
}

// sleep skips the time up to now, in which this host itself has sent nothing.
func (s *state) sleep(now time.Duration) { s.looked = now }

// pinged notes that a ping was sent over a path.
func (s *state) pinged(path int) { s.paths[path].sent++ }

// notePing notes that a ping of the peer came over a path.
func (s *state) notePing(path int) { s.paths[path].unheard = 0 }

// answered notes that the answer to a ping came over a path. rtt is the round trip without the time
// that the peer took. The resulting events are appended to out.
func (s *state) answered(now time.Duration, path int, rtt time.Duration, out []Event) []Event {
	s.advance(now)
	p := &s.paths[path]
	if p.up {
		p.worst = max(p.worst, p.silence)
	}
	p.silence, p.unheard, s.silence = 0, 0, 0
	p.answered++
	p.lastAt = now
	p.rtt[p.rtts%rttSamples] = rtt
	p.open[p.rtts%rttSamples] = p.sent - min(p.answered, p.sent)
	if p.rtts == 0 || rtt < p.leastRTT {
		p.leastRTT = rtt
	}
	p.rtts++
	if !p.up {
		p.row++
		if p.row >= answersToRecover || !p.known {
			p.up, p.known = true, true
			out = append(out, PathUp{Peer: s.name, Path: path})
		}
	}
	if !s.up {
		s.up, s.known = true, true
		out = append(out, PeerUp{Peer: s.name})
	}
	return out
}

// look advances the time to now, and appends an event to out for each path, and for the peer, that
// has timed out. The caller first passes on all packets that have arrived.
func (s *state) look(now time.Duration, out []Event) []Event {
	s.advance(now)
	for i := range s.paths {
		p := &s.paths[i]
		if p.silence < s.timeout {
			continue
		}
		p.row = 0
		if !p.up {
			continue
		}
		p.up = false
		reason := fmt.Sprintf("nothing arrived for %s", s.timeout)
		if s.stillPings(p) {
			reason = fmt.Sprintf("it sends, but has not answered for %s: the other direction fails", s.timeout)
		}
		out = append(out, PathDown{Peer: s.name, Path: i, Alone: !s.anyUp(), Reason: reason})
	}
	if s.up && s.silence >= s.timeout {
		s.up = false
		out = append(out, PeerDown{Peer: s.name, Reason: s.explainSilence()})
	}
	return out
}

// reportLateness is called before look. It appends an event when the silence has reached half of
// the timeout, and when that silence has ended.
func (s *state) reportLateness(now time.Duration, out []Event) []Event {
	s.advance(now)
	if isLate := s.known && s.silence >= s.timeout/2; isLate != s.isLate {
		s.isLate = isLate
		out = append(out, lateness{s.name, isLate})
	}
	return out
}

// findLateness returns the next time at which reportLateness may have an event.
func (s *state) findLateness() time.Duration {
	if !s.known || s.isLate {
		return s.looked + time.Hour
	}
	return s.looked + s.timeout/2 - s.silence
}

func (s *state) anyUp() bool {
	return slices.ContainsFunc(s.paths, func(p pathState) bool { return p.up })
}

// stillPings reports whether the peer's pings kept arriving over a path long after its last answer,
// so that only one direction fails. The margin is needed because the last ping may be a little
// younger than the last answer even if both directions fail.
func (s *state) stillPings(p *pathState) bool { return p.unheard <= s.timeout/2 }

// explainSilence returns the reason for PeerDown.
func (s *state) explainSilence() string {
	over := "over its path"
	if n := len(s.paths); n > 1 {
		over = fmt.Sprintf("over any of %d paths", n)
	}
	for i := range s.paths {
		if s.stillPings(&s.paths[i]) {
			return fmt.Sprintf("it sends, but has answered nothing %s for %s", over, s.timeout)
		}
	}
	return fmt.Sprintf("it sent nothing %s for %s", over, s.timeout)
}

// deadline returns the next time at which look may have an event.
func (s *state) deadline() time.Duration {
	left := time.Hour
	if s.up {
		left = s.timeout - s.silence
	}
	for i := range s.paths {
		if p := &s.paths[i]; p.up {
			left = min(left, s.timeout-p.silence)
		}
	}
	return s.looked + left
}

// PathStatus is what is known of one path.
type PathStatus struct {
	Path      int
	Local     string // address here
	Addr      string // address of the peer
	Up        bool
	RTTP50    time.Duration // of the last 512 round trips; 0 = none
	RTTP99    time.Duration
	Sent      uint64        // pings, including the latest ones
	Lost      uint64        // pings without an answer, except those that may still be under way
	LastHeard time.Duration // time since the last answer; below 0: never
	// longest silence between two answers while the path was up, without this host's own sleep
	WorstGap time.Duration
	Err      string // of the last sending, if it failed
	Trouble  string // "full", "lossy" or "", by the last 512 round trips
}

// status is the present status of a path.
func (s *state) status(now time.Duration, path int) PathStatus {
	p := &s.paths[path]
	st := PathStatus{Path: path, Up: p.up, Sent: p.sent, LastHeard: -1, WorstGap: p.worst}
	if p.answered > 0 {
		st.LastHeard = now - p.lastAt
	}
	if p.up {
		st.WorstGap = max(st.WorstGap, p.silence)
	}
	// The pings of the last timeout may still be answered.
	if under := uint64(s.timeout/s.interval) + 1; p.sent > p.answered+under {
		st.Lost = p.sent - p.answered
	}
	n := int(min(p.rtts, rttSamples))
	if n == 0 {
		return st
	}
	all := slices.Clone(p.rtt[:n])
	slices.Sort(all)
	st.RTTP50, st.RTTP99 = all[n/2], all[min(n*99/100, n-1)]
	switch {
	case n >= rttSamples/8 && st.RTTP50 > p.leastRTT+fullQueue:
		st.Trouble = "full"
	case p.countLosses() >= manyLosses:
		st.Trouble = "lossy"
	}
	return st
}

// countLosses returns how often pings were lost during the last rttSamples round trips. A lost ping
// raises the number of unanswered pings for good, but a late answer raises it only for a while. So
// the loop walks from the newest sample to the oldest, and counts each new minimum. For example,
// the numbers 0, 1, 0, 3, 3, oldest first, give one loss: the 1 was a late answer, and the three
// pings that were lost in a row count once.
func (p *pathState) countLosses() (n int) {
	least := p.open[(p.rtts-1)%rttSamples]
	for age := range min(p.rtts, rttSamples) {
		if open := p.open[(p.rtts-1-age)%rttSamples]; open < least {
			least, n = open, n+1
		}
	}
	return n
}
