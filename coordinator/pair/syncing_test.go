package pair

import (
	"strings"
	"testing"
)

// A host that first fetches the VM's CD has not failed, so the copy continues when that host has
// the CD.
func TestCopyWaitsForCD(t *testing.T) {
	s := newStory(t)
	a, b := s.host("a"), s.host("b")
	s.play("start a", "hold b LaunchQEMU", "hold b Send", "start b")
	delete(b.hold, "Send")
	s.play("settle")
	session := a.m.Session()
	for range 3 {
		s.out.Reset()
		s.step(a, Received{From: "b", Msg: Refused{Session: session, Reason: "any words", Fetches: true}})
		s.play("pass 10s")
		if a.m.State() != Syncing || a.m.Session() != session || !strings.Contains(a.m.Reason(), "CD image") || !strings.Contains(s.out.String(), "a -> b: Prepare") {
			t.Fatalf("%v, %q after:\n%s", a.m.State(), a.m.Reason(), &s.out)
		}
	}
	s.play("go b LaunchQEMU", "settle")
	if a.m.State() != Protected || a.m.Session() != session {
		t.Errorf("%v, %q after:\n%s", a.m.State(), a.m.Reason(), &s.out)
	}
}
