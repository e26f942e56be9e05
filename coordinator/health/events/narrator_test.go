package events

import (
	"slices"
	"testing"
	"time"

	"colod/coordinator/health/timeline"
	"colod/coordinator/pair"
	"colod/coordinator/pair/restart"
	"colod/coordinator/witness"
)

// testSite is two pair machines with their narrators. A copy from host a to host b begins, and
// never ends by itself.
type testSite struct {
	t      *testing.T
	hosts  map[string]*testHost
	record witness.Record
	now    time.Duration
	queue  []func()
	kinds  []timeline.Kind
}

type testHost struct {
	m    *pair.Machine
	n    *Narrator
	qemu uint64
}

func newTestSite(t *testing.T) *testSite {
	s := &testSite{t: t, hosts: map[string]*testHost{}}
	s.boot("a", "b")
	s.boot("b", "a")
	return s
}

// boot starts colod on a host.
func (s *testSite) boot(name, other string) {
	never := func(string) bool { return false }
	s.hosts[name] = &testHost{
		m: pair.New(pair.Config{VM: "g", Self: name, Peers: []string{other}, First: name == "a", AutoProtect: true, Strict: true}),
		n: &Narrator{VM: "g", Self: name, HasLeft: never},
	}
	s.do(name, pair.Start{Boot: uint64(s.now) + 1})
	if s.hosts[other] != nil {
		s.post(name, pair.PeerUp{Peer: other})
		s.do(other, pair.PeerUp{Peer: name})
	}
}

func (s *testSite) post(name string, ev pair.Event) {
	s.queue = append(s.queue, func() { s.step(name, ev) })
}

// do gives a host an event, and runs all that follows from it.
func (s *testSite) do(name string, ev pair.Event) {
	for s.post(name, ev); len(s.queue) > 0; {
		next := s.queue[0]
		s.queue = s.queue[1:]
		next()
	}
}

func (s *testSite) step(name string, ev pair.Event) {
	h := s.hosts[name]
	actions := h.m.Step(ev)
	for _, f := range h.n.Step(time.Time{}, h.m, ev, actions) {
		s.kinds = append(s.kinds, f.Kind)
	}
	for _, a := range actions {
		switch a := a.(type) {
		case pair.ReadRecord:
			s.post(name, pair.RecordRead{Op: a.Op, Record: s.record})
		case pair.Swap:
			s.record = a.Next
			s.post(name, pair.Swapped{Op: a.Op, Outcome: pair.SwapWon, Record: a.Next})
		case pair.FindQEMU:
			s.post(name, pair.QEMUFound{Op: a.Op})
		case pair.LaunchQEMU:
			h.qemu = a.Op
			s.post(name, pair.QEMULaunched{Op: a.Op})
		case pair.FreeQEMU:
			s.post(name, pair.QEMUFreed{Op: a.Op})
		case pair.EndQEMU:
			s.post(name, pair.QEMUGone{Op: a.Op})
		case pair.Mute:
			s.post(name, pair.Muted{Op: a.Op})
		case pair.Speak:
			s.post(name, pair.Speaking{Op: a.Op})
		case pair.Choose:
			s.post(name, pair.Chosen{Op: a.Op, Peer: "b"})
		case pair.Send:
			if session, cause := h.n.ExplainLoss(h.m, ev, a.Msg); cause != "" {
				s.queue = append(s.queue, func() { s.hosts[a.To].n.TakeCause(time.Time{}, name, session, cause) })
			}
			s.post(a.To, pair.Received{From: name, Msg: a.Msg})
		}
	}
}

// awaitCopy lets time pass until a begins a copy.
func (s *testSite) awaitCopy() {
	s.t.Helper()
	for end := s.now + time.Hour; s.hosts["a"].m.State() != pair.Syncing; {
		if s.now += 100 * time.Millisecond; s.now > end {
			s.t.Fatalf("no copy begins: %s; %s", s.hosts["a"].m.Reason(), s.hosts["b"].m.Reason())
		}
		s.do("b", pair.Tick{Now: s.now})
		s.do("a", pair.Tick{Now: s.now})
	}
}

// TestCopyEndedByARequestIsNoFailure: two failures in a row are told, and no request counts as one.
func TestCopyEndedByARequestIsNoFailure(t *testing.T) {
	drain := pair.Ask{Op: pair.OpDrain, On: true, Force: true}
	for name, end := range map[string]func(*testSite){
		"fault": func(s *testSite) { s.do("b", pair.QEMUDied{QEMU: s.hosts["b"].qemu, Reason: "killed"}) },
		"drain": func(s *testSite) {
			s.do("b", drain)
			s.do("b", pair.Ask{Op: pair.OpDrain})
		},
		"drain that crosses the request for a secondary": func(s *testSite) {
			s.do("b", drain)
			s.do("b", pair.Ask{Op: pair.OpDrain})
			s.post("a", pair.Ask{Op: pair.OpProtect})
			s.do("b", drain)
			s.do("b", pair.Ask{Op: pair.OpDrain})
		},
		"new settings": func(s *testSite) {
			s.do("b", pair.Quit{Reconfigured: true})
			s.boot("b", "a")
		},
		"shutdown of the host": func(s *testSite) {
			s.do("b", pair.Ask{Op: pair.OpHandover, Within: time.Minute})
			s.do("b", pair.Quit{})
			s.do("a", pair.PeerDown{Peer: "b"})
			s.boot("b", "a")
		},
		"restart": func(s *testSite) {
			w := restart.Wish{Rev: uint64(s.now), Stage: restart.ShutDown, Generation: s.record.Generation, Why: restart.Restart, Host: "a", Grace: time.Minute}
			s.do("a", pair.Wished{View: restart.View{Wish: w}})
			s.do("a", pair.VMShutdown{QEMU: s.hosts["a"].qemu, Planned: true})
			s.do("a", pair.Ask{Op: pair.OpStart, Wished: true})
		},
	} {
		t.Run(name, func(t *testing.T) {
			s := newTestSite(t)
			for range 2 {
				s.awaitCopy()
				session := s.hosts["a"].m.Session()
				if end(s); s.hosts["a"].m.Session() == session {
					t.Fatal("the copy goes on")
				}
			}
			if slices.Contains(s.kinds, timeline.CopyFailed) != (name == "fault") {
				t.Errorf("the events are %v", s.kinds)
			}
		})
	}
}
