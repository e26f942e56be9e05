package clock

import (
	"testing"
	"time"

	"colod/qmp/agent"
)

// TestCorrectionJoinsACheckpoint: after a difference's pause, a prompt agent corrects the clock
// only before the next checkpoint, unless the lag is large or the differences have ended.
func TestCorrectionJoinsACheckpoint(t *testing.T) {
	for _, c := range []struct {
		name         string
		isPrompt     bool
		pause, later time.Duration
		isDue        bool
	}{
		{"a small lag", true, enough, 0, false},
		{"a large lag", true, urgent, 0, true},
		{"a lag that the next pause would make large", true, urgent - time.Millisecond/2, 0, true},
		{"no further difference", true, enough, time.Hour, true},
		{"a slow agent", false, enough, 0, true},
	} {
		g := &Guest{}
		g.keeper.Followed(time.Since(start), 0, 0, 0, time.Millisecond)
		g.keeper.prompt = c.isPrompt
		if g.AnnounceCheckpoint(); g.IsCorrecting() {
			t.Errorf("%s: a checkpoint waits for a clock that is right", c.name)
		}
		announced := g.waitsUntil - differencesEnd
		g.Lost(c.pause)
		if got := g.due(announced + c.later); got != c.isDue {
			t.Errorf("%s: due after the pause: %t", c.name, got)
		}
		if g.AnnounceCheckpoint(); g.IsCorrecting() != c.isPrompt || !g.due(time.Since(start)) {
			t.Errorf("%s: the next checkpoint waits: %t", c.name, g.IsCorrecting())
		}
	}
}

// TestSilentAgentDelaysOneCheckpoint: later checkpoints do not wait for an agent that has stopped
// answering.
func TestSilentAgentDelaysOneCheckpoint(t *testing.T) {
	g := &Guest{}
	g.keeper.Followed(time.Since(start), enough, 0, 0, time.Millisecond)
	if g.AnnounceCheckpoint(); !g.IsCorrecting() {
		t.Fatal("no correction is due")
	}
	if g.Lost(time.Millisecond); g.IsCorrecting() {
		t.Error("the correction outlives its checkpoint")
	}
	(&setter{clock: g, agent: new(agent.Client)}).failed(agent.ErrSilent)
	g.keeper.quiet = 0
	if g.AnnounceCheckpoint(); g.IsCorrecting() {
		t.Error("a checkpoint waits for an agent that has failed")
	}
}
