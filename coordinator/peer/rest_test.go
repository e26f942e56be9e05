package peer

import (
	"bufio"
	"crypto/tls"
	"net"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"colod/internal/test/must"
)

const (
	restInterval = 50 * time.Millisecond
	restTimeout  = 250 * time.Millisecond
)

// scripted is a link with a connection to a peer whose beats the test sends.
type scripted struct {
	t    *testing.T
	link *Link
	conn *linkConn
	peer net.Conn

	isSteady, isExcused, isDown atomic.Bool
}

// forEachPhase runs test with beats that arrive at different times between two looks of the link.
func forEachPhase(t *testing.T, test func(t *testing.T, s *scripted)) {
	for phase := time.Millisecond; phase < restEvery; phase += 33 * time.Millisecond {
		synctest.Test(t, func(t *testing.T) {
			s := &scripted{t: t}
			s.isSteady.Store(true)
			s.link = NewLink(LinkOptions{
				Self: "b", Peer: "a", Interval: restInterval, Timeout: restTimeout, Steady: s.isSteady.Load, IsExcused: s.isExcused.Load,
				Up: func() {}, Down: func(string) { s.isDown.Store(true) },
			})
			var own net.Conn
			own, s.peer = net.Pipe()
			s.conn = &linkConn{tls: tls.Client(own, nil), out: make(chan *frame, sendQueue), done: make(chan struct{}), roused: make(chan struct{}, 1)}
			s.link.adopt(s.conn)
			s.link.greeted(s.conn)
			go s.link.read(s.conn, bufio.NewReader(own), nil)
			s.link.Start()
			defer s.link.Close()
			s.wait(phase)
			s.beatFor(time.Second, restEvery, true)
			test(t, s)
		})
	}
}

func (s *scripted) wait(d time.Duration) {
	time.Sleep(d)
	synctest.Wait()
}

// takeBeats returns what the link has sent since the last call.
func (s *scripted) takeBeats() (beats []*beat) {
	for len(s.conn.out) > 0 {
		beats = append(beats, (<-s.conn.out).Beat)
	}
	return beats
}

// beatFor sends beats for the time d, the last one at its end. It returns the link's beats.
func (s *scripted) beatFor(d, every time.Duration, isSteady bool) []*beat {
	s.takeBeats()
	for range d / every {
		s.wait(every)
		b, err := appendFrame(nil, &frame{Beat: &beat{Steady: isSteady}})
		must.OK(s.t, err)
		_, err = s.peer.Write(b)
		must.OK(s.t, err)
		synctest.Wait()
	}
	return s.takeBeats()
}

// TestLinkRests: the link rests only while both hosts are steady. A host whose beats lack the field
// gets a beat in every interval.
func TestLinkRests(t *testing.T) {
	forEachPhase(t, func(t *testing.T, s *scripted) {
		if beats := s.beatFor(time.Second, restEvery, true); len(beats) != 5 || !beats[0].Steady {
			t.Errorf("%d beats in a second of rest", len(beats))
		}
		if beats := s.beatFor(time.Millisecond, time.Millisecond, false); len(beats) == 0 {
			t.Error("no beat answers the end of the peer's rest")
		}
		if beats := s.beatFor(time.Second, restInterval, false); len(beats) < 20 || len(beats) > 21 {
			t.Errorf("%d beats in a second for a peer that does not rest", len(beats))
		}
		s.isSteady.Store(false)
		if beats := s.beatFor(time.Second, restInterval, true); len(beats) < 20 || beats[0].Steady {
			t.Errorf("%d beats in a second for a peer that is not steady", len(beats))
		}
		if s.isDown.Load() {
			t.Error("the peer counts as lost")
		}
	})
}

// TestSilenceInRest: a steady peer that falls silent is lost after SteadyTimeout, and no later.
func TestSilenceInRest(t *testing.T) {
	forEachPhase(t, func(t *testing.T, s *scripted) {
		if s.wait(SteadyTimeout - restInterval); s.isDown.Load() {
			t.Error("lost too early")
		}
		if s.wait(restInterval + restInterval/2); !s.isDown.Load() {
			t.Error("not lost in time")
		}
	})
}

// TestRestIsNoSilence: when the UDP heartbeats end, as by a restart of their process, the peer gets
// the timeout for a new connection, although its last beat is a whole rest old.
func TestRestIsNoSilence(t *testing.T) {
	forEachPhase(t, func(t *testing.T, s *scripted) {
		s.wait(restEvery - time.Millisecond)
		s.isSteady.Store(false)
		s.link.Cut("new keys are needed")
		if s.wait(restTimeout - restInterval); s.isDown.Load() {
			t.Error("lost too early")
		}
		if s.wait(restInterval + restInterval/2); !s.isDown.Load() {
			t.Error("not lost in time")
		}
	})
}

// TestRollCallEndsRest: a roll call asks the peer for all its beats again.
func TestRollCallEndsRest(t *testing.T) {
	forEachPhase(t, func(t *testing.T, s *scripted) {
		s.isExcused.Store(true)
		s.wait(restEvery)
		if beats := s.takeBeats(); len(beats) == 0 || beats[0].Steady {
			t.Errorf("beats in a roll call: %v", beats)
		}
	})
}

// TestOwnStallInRest: a rest that this host oversleeps counts as one interval of silence.
func TestOwnStallInRest(t *testing.T) {
	l := newLiveness(restInterval, restTimeout, 0)
	if l.endRest(time.Minute); l.look(time.Minute) || l.silence != restInterval {
		t.Errorf("silence of %v", l.silence)
	}
}
