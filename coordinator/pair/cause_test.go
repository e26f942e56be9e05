package pair

import (
	"encoding/json"
	"strings"
	"testing"
)

// These tests write messages as they are on the wire.

type fields map[string]any

// receive gives a host a message of its session from another host. A cause of "" is left out.
func (s *story) receive(to, from, kind, cause string, f fields) {
	s.t.Helper()
	if f["session"] = s.host(to).m.Session(); cause != "" {
		f["cause"] = cause
	}
	body, err := json.Marshal(f)
	if err != nil {
		s.t.Fatal(err)
	}
	msg, err := DecodeMessage(kind, body)
	if err != nil {
		s.t.Fatal(err)
	}
	s.step(s.host(to), Received{From: from, Msg: msg})
}

// wording is a cause and a sentence from another host, and whether the two mean the cause that a
// test is about.
type wording struct {
	name, cause, text string
	isMeant           bool
}

// listWordings returns the cases for a cause, and for the words that usually come with it.
func listWordings(cause, words string) []wording {
	return []wording{
		{"the cause in other words", cause, "something else", true},
		{"another cause with the words", "other", words, false},
		{"an unknown cause with the words", "unheard-of", words, false},
		{"no cause with the words", "", words, false},
	}
}

func TestSlowPartIsToldByItsCause(t *testing.T) {
	for state, lines := range map[State][]string{Protected: {"protected"}, Syncing: {"start a", "hold a Copy", "start b", "pass 1s"}} {
		for _, w := range listWordings("slow-part", `the image "/srv/it is too slow" does not answer`) {
			s := newStory(t)
			s.play(lines...)
			a := s.host("a").m
			session := a.Session()
			s.receive("a", "b", "colo-broken", w.cause, fields{"reason": w.text, "hung": true})
			if s.play("settle"); (a.State() == state && a.Session() == session) != w.isMeant {
				t.Errorf("%v, %s: the primary is %v: %s", state, w.name, a.State(), a.Reason())
			}
		}
	}
}

func TestRefusedImageIsToldByItsCause(t *testing.T) {
	for _, w := range listWordings("must-keep-image", CannotKeep) {
		s := newStory(t)
		s.play("start a", "start b", "hold b LaunchQEMU", "pass 1s")
		a := s.host("a").m
		s.receive("a", "b", "refused", w.cause, fields{"reason": w.text})
		for wait := 0; wait < 60 && a.State() != Syncing; wait++ {
			s.play("pass 1s")
		}
		if a.State() != Syncing || strings.Contains(a.Reason(), "at the last attempt") != w.isMeant {
			t.Errorf("%s: the primary is %v: %s", w.name, a.State(), a.Reason())
		}
	}
}

// The late refusal of a planned move is no answer to the offer after a fault. It neither gives the
// healthy secondary up, nor ends the session before the secondary's host has reached the witness.
func TestDrainedRefusalIsToldByItsCause(t *testing.T) {
	for _, w := range listWordings("drained", ExplainDrained("b")) {
		s := newStory(t)
		s.play("protected", "hold b ReadRecord", "event a QEMUHung Slow=true", "settle")
		s.receive("a", "b", "refused", w.cause, fields{"reason": w.text})
		a := s.host("a").m
		if waits := a.State() == Protected && a.remedy.offer.fault != noFault; waits != w.isMeant {
			t.Errorf("%s: the primary is %v, and waits for an answer: %v", w.name, a.State(), waits)
		}
		if s.play("go b", "pass 2s"); w.isMeant && s.host("b").m.Role() != Primary {
			t.Errorf("%s: the VM stays with its hung QEMU: %s", w.name, a.Reason())
		}
	}
}

func TestDrainedHostIsToldByItsCause(t *testing.T) {
	for _, w := range listWordings("drained", "it waits; "+hostIsDrained) {
		s := newStory(t)
		s.play("start a", "settle", "event a PeerUp Peer=b")
		s.receive("a", "b", "status", w.cause, fields{"boot": 1, "state": "standby", "role": "none", "reason": w.text})
		a := s.host("a").m
		if _, copies := a.FindWork(); copies == w.isMeant || (a.peers.explainNotReady("b") == ExplainDrained("b")) != w.isMeant {
			t.Errorf("%s: a copy is expected: %v; %s", w.name, copies, a.peers.explainNotReady("b"))
		}
	}
}

// A takeover is under way until a launch has failed, whatever the other host gave as its reason.
func TestStartFailureIsNotToldByWords(t *testing.T) {
	s := newStory(t)
	s.play("protected", "hold b Speak")
	s.receive("b", "a", "vm-died", "", fields{"reason": CannotStart})
	s.play("settle")
	b := s.host("b").m
	if changes, _ := b.FindWork(); b.State() != Promoting || !changes {
		t.Errorf("b is %v, and changes roles: %v", b.State(), changes)
	}
}

// A host that may have released output keeps the VM, whatever the error of the data path says.
func TestOutputIsNotToldByWords(t *testing.T) {
	s := newStory(t)
	s.play("protected", "hold b Speak", "event a QEMUDied", "settle")
	b := s.host("b")
	if b.m.promoting.rival.host != "a" {
		t.Fatalf("b is %v, and would not give way at all", b.m.State())
	}
	if s.step(b, Speaking{Op: b.m.path.opening, Err: "QEMU on this host has not left COLO"}); b.m.promoting.rival.host != "" {
		t.Error("b may still give way")
	}
}

func TestUnknownResultIsToldByItsCause(t *testing.T) {
	for _, w := range listWordings("result-unknown", "host c is lost; "+ResultUnknown) {
		s := newStory(t)
		s.play("protected")
		b := s.host("b")
		s.step(b, Ask{ID: 7, Op: OpPause})
		s.receive("b", "a", "reply", w.cause, fields{"op": OpPause, "err": w.text})
		if got, want := b.todo[len(b.todo)-1], (Answer{ID: 7, Err: w.text, IsResultUnknown: w.isMeant}); got != want {
			t.Errorf("%s: %+v", w.name, got)
		}
	}
}

func TestFailedStartHasItsCause(t *testing.T) {
	for launch, want := range map[Cause]Cause{"": CauseStartFailed, CauseOther: CauseStartFailed, CauseUnusableImage: CauseUnusableImage} {
		s := newStory(t)
		a := s.host("a")
		a.launchCause = launch
		if s.play("fail a LaunchQEMU no", "start a", "settle"); a.m.Cause() != want {
			t.Errorf("after a launch with the cause %q, the cause is %q", launch, a.m.Cause())
		}
		if s.play("pass 10s"); a.m.State() != Unprotected || a.m.Cause() != CauseOther {
			t.Errorf("after the next launch, a is %v with the cause %q", a.m.State(), a.m.Cause())
		}
	}
}

// checkCauseIsSent fails if a message has no cause, so that a host of e72ed8ef would read its
// words. All stories call it.
func (s *story) checkCauseIsSent(msg Message) {
	cause := CauseOther
	switch msg := msg.(type) {
	case Status:
		cause = msg.Cause
	case Refused:
		cause = msg.Cause
	case COLOBroken:
		cause = msg.Cause
	case Reply:
		cause = msg.Cause
	}
	if cause == "" {
		s.t.Errorf("sent without a cause: %s", show(msg))
	}
}
