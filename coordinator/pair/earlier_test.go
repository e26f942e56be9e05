package pair

import (
	"testing"

	"colod/internal/wiretext"
)

func TestUnknownResultIsToldByItsCause(t *testing.T) {
	for _, w := range listWordings("result-unknown", "host c is lost; "+wiretext.ResultUnknown) {
		s := newStory(t)
		s.play("protected")
		b := s.node("b")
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
		a := s.node("a")
		a.launchCause = launch
		if s.play("fail a LaunchVM no", "start a", "settle"); a.m.Cause() != want {
			t.Errorf("after a launch with the cause %q, the cause is %q", launch, a.m.Cause())
		}
		if s.play("pass 10s"); a.m.State() != Solo || a.m.Cause() != CauseOther {
			t.Errorf("after the next launch, a is %v with the cause %q", a.m.State(), a.m.Cause())
		}
	}
}

// checkCauseIsSent fails if a message has no cause, so that its receiver would read its words. All
// stories call it.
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
