package pair

import (
	"strings"
	"testing"

	"colod/coordinator/pair/identity"
)

// Host b is starting the VM from its own disks when somebody chooses the disks of host a there.
func TestOppositeChoicesGetTheirOwnAnswers(t *testing.T) {
	for _, isRefusedFirst := range []bool{true, false} {
		s := newStory(t)
		a, b := s.host("a"), s.host("b")
		a.cfg.Identity, b.cfg.Identity = trackHistory("a", "1.x"), trackHistory("b", "1.y")
		s.play("start a", "start b", "pass 5s", "hold b LaunchQEMU")
		s.step(b, Ask{ID: 7, Op: identity.OpChoose, Target: "b"})
		s.play("pass 2s", "hold b Send")
		s.step(b, Ask{ID: 8, Op: identity.OpChoose, Target: "a"})
		refusal := Received{From: "a", Msg: Reply{Op: identity.OpChoose, Err: "no"}}
		if isRefusedFirst {
			s.step(b, refusal)
		}
		delete(b.hold, "LaunchQEMU")
		s.play("settle")
		s.step(b, refusal)
		for _, want := range []string{"b -> Answer ID=7\n", `b -> Answer ID=8 Err="no"`} {
			if strings.Count(s.out.String(), want) != 1 {
				t.Errorf("refused first %v: want %q once in:\n%s", isRefusedFirst, want, &s.out)
			}
		}
	}
}

// A host's status can arrive before its connection counts as up. A request to it would be dropped
// then.
func TestChoiceOfAHostThatIsConnectingIsAnswered(t *testing.T) {
	s := newStory(t)
	a, b := s.host("a"), s.host("b")
	a.cfg.Identity, b.cfg.Identity = trackHistory("a", "1.x"), trackHistory("b", "1.y")
	s.play("start a", "start b", "pass 5s")
	status := *b.m.peers.lastStatus("a")
	s.step(b, PeerDown{Peer: "a", Reason: "a cable"})
	s.step(b, Received{From: "a", Msg: status})
	s.step(b, Ask{ID: 7, Op: identity.OpChoose, Target: "a"})
	if want := `b -> Answer ID=7 Err="host a does not answer`; !strings.Contains(s.out.String(), want) {
		t.Errorf("want %q in:\n%s", want, &s.out)
	}
}
