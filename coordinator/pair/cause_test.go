package pair

import (
	"encoding/json"
	"slices"
	"strings"
	"testing"

	"colod/internal/wiretext"
)

// These tests write messages as they are on the wire, because an earlier release has no field for
// the cause.

type fields map[string]any

// receive gives a host a message of its session from another host. A cause of "" is left out.
func (s *story) receive(to, from, kind, cause string, f fields) {
	s.t.Helper()
	if f["session"] = s.node(to).m.Session(); cause != "" {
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
	s.step(s.node(to), Received{From: from, Msg: msg})
}

// wording is a cause and a sentence from another host, and whether the two mean the cause that a
// test is about.
type wording struct {
	name, cause, text string
	isMeant           bool
}

// listWordings returns the cases for a cause that an earlier release marks by these words.
func listWordings(cause, words string) []wording {
	return []wording{
		{"the cause in other words", cause, "something else", true},
		{"another cause with the words", "other", words, false},
		{"a later release's cause with the words", "unheard-of", words, false},
		{"an earlier release with the words", "", words, true},
		{"an earlier release without them", "", "something else", false},
	}
}

func TestSlowPartIsToldByItsCause(t *testing.T) {
	for state, lines := range map[State][]string{Protected: {"protected"}, Syncing: {"start a", "hold a Copy", "start b", "pass 1s"}} {
		for _, w := range listWordings("slow-part", `the image "/srv/it `+wiretext.TooSlow+`" does not answer`) {
			s := newStory(t)
			s.play(lines...)
			a := s.node("a").m
			session := a.Session()
			s.receive("a", "b", "colo-broken", w.cause, fields{"reason": w.text, "hung": true})
			if s.play("settle"); (a.State() == state && a.Session() == session) != w.isMeant {
				t.Errorf("%v, %s: the primary is %v: %s", state, w.name, a.State(), a.Reason())
			}
		}
	}
}

func TestRefusedImageIsToldByItsCause(t *testing.T) {
	for _, w := range listWordings("must-keep-image", wiretext.CannotKeep) {
		s := newStory(t)
		s.play("start a", "start b", "hold b LaunchVM", "pass 1s")
		a := s.node("a").m
		s.receive("a", "b", "refused", w.cause, fields{"reason": w.text})
		for wait := 0; wait < 60 && a.State() != Syncing; wait++ {
			s.play("pass 1s")
		}
		if a.State() != Syncing || strings.Contains(a.Reason(), "at the last attempt") != w.isMeant {
			t.Errorf("%s: the primary is %v: %s", w.name, a.State(), a.Reason())
		}
	}
}

func TestDrainedRefusalIsToldByItsCause(t *testing.T) {
	for _, w := range listWordings("drained", wiretext.ExplainDrained("b")) {
		s := newStory(t)
		s.play("protected", "hold b ReadRecord", "event a VMHung Slow=true")
		s.receive("a", "b", "refused", w.cause, fields{"reason": w.text})
		if state := s.node("a").m.State(); (state == Switching) != w.isMeant {
			t.Errorf("%s: the primary is %v", w.name, state)
		}
	}
}

func TestDrainedHostIsToldByItsCause(t *testing.T) {
	for _, w := range listWordings("drained", "it waits; "+wiretext.Drained) {
		s := newStory(t)
		s.play("start a", "settle", "event a PeerUp Peer=b")
		s.receive("a", "b", "status", w.cause, fields{"boot": 1, "state": "standby", "role": "none", "reason": w.text})
		a := s.node("a").m
		if _, copies := a.FindWork(); copies == w.isMeant || (a.peers.explainNotReady("b") == wiretext.ExplainDrained("b")) != w.isMeant {
			t.Errorf("%s: a copy is expected: %v; %s", w.name, copies, a.peers.explainNotReady("b"))
		}
	}
}

// A takeover is under way until a launch has failed, whatever the other host gave as its reason.
func TestStartFailureIsNotToldByWords(t *testing.T) {
	s := newStory(t)
	s.play("protected", "hold b Speak")
	s.receive("b", "a", "vm-died", "", fields{"reason": wiretext.CannotStart})
	s.play("settle")
	b := s.node("b").m
	if changes, _ := b.FindWork(); b.State() != Promoting || !changes {
		t.Errorf("b is %v, and changes roles: %v", b.State(), changes)
	}
}

// A host that may have released output keeps the VM, whatever the error of the data path says.
func TestOutputIsNotToldByWords(t *testing.T) {
	s := newStory(t)
	s.play("protected", "hold b Speak", "event a VMDied", "settle")
	b := s.node("b")
	if b.m.promoting.rival.node != "a" {
		t.Fatalf("b is %v, and would not give way at all", b.m.State())
	}
	if s.step(b, Speaking{Op: b.m.path.opening, Err: "QEMU on this host has not left COLO"}); b.m.promoting.rival.node != "" {
		t.Error("b may still give way")
	}
}

// An earlier release decides by the words, so they are sent beside the cause.
func TestEarlierReleaseReadsWhatIsSent(t *testing.T) {
	s := newStory(t)
	s.play("protected")
	b := s.node("b")
	sent := func(ev Event) (all []Message) {
		for _, a := range b.m.Step(ev) {
			if send, ok := a.(Send); ok {
				all = append(all, send.Msg)
			}
		}
		return all
	}
	if all := sent(HeldBack{VM: b.vm, By: ThisHost, Reason: "its memory is swapped out"}); !slices.ContainsFunc(all, func(m Message) bool {
		report, ok := m.(COLOBroken)
		return ok && strings.Contains(report.Reason, "is too slow")
	}) {
		t.Errorf("a slow part is reported as %+v", all)
	}
	sent(Ask{Op: wiretext.OpDrain, On: true})
	if all := sent(Received{From: "a", Msg: HandOver{Session: b.m.Session(), Check: true}}); !slices.ContainsFunc(all, func(m Message) bool {
		refusal, ok := m.(Refused)
		return ok && refusal.Reason == "host b is drained; run colod host resume there"
	}) {
		t.Errorf("a drained host answers %+v", all)
	}
}
