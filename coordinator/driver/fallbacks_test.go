package driver

import (
	"slices"
	"testing"

	"github.com/rs/zerolog"

	"colod/internal/fallback"
	"colod/qmp"
)

func hasFallback(all []fallback.Fallback, k *fallback.Kind) bool {
	return slices.ContainsFunc(all, func(f fallback.Fallback) bool { return f.Name == k.Name })
}

// TestFallbacksFollowQEMUAndSession: the status shows each fallback for as long as its QEMU or its
// session exists. The memory of a fake QEMU cannot be read.
func TestFallbacksFollowQEMUAndSession(t *testing.T) {
	p := newTestPair(t)
	a := p.start("a")
	a.awaitState("solo", "speaker")
	p.QEMU("a").SetProcessor(qmp.Processor{Accel: "tcg", Counter: true})
	a = a.restart()
	if got := a.awaitState("solo", "speaker").Fallbacks; !hasFallback(got, fallback.LateTimers) || hasFallback(got, fallback.PrimaryMemory) {
		t.Errorf("unprotected: %v", got)
	}
	b := p.start("b")
	if got := b.awaitState("protected", "secondary").Fallbacks; !hasFallback(got, fallback.SecondaryMemory) {
		t.Errorf("the secondary: %v", got)
	}
	if got := a.awaitState("protected", "speaker").Fallbacks; !hasFallback(got, fallback.PrimaryMemory) {
		t.Errorf("the primary: %v", got)
	}
	b.end(t)
	a.Peers.Down("b", "it has ended")
	if got := a.awaitState("solo", "speaker").Fallbacks; !hasFallback(got, fallback.LateTimers) || hasFallback(got, fallback.PrimaryMemory) {
		t.Errorf("unprotected again: %v", got)
	}
}

// TestDigestsThatFindNothing are reported after a whole window in lockstep, until one finds more.
func TestDigestsThatFindNothing(t *testing.T) {
	set, mode := fallback.NewSet(zerolog.Nop()), ""
	m := primaryMemory{ctx: set.Attach(t.Context()), mode: func() string { return mode }}
	for i, step := range []struct {
		mode           string
		offered, found int
		reported       bool
	}{
		{"epoch", 2 * digestWindow, 0, false},
		{"lockstep", digestWindow - 1, 10, false},
		{"lockstep", 1, 0, true},
		{"lockstep", 100, 100, true},
		{"lockstep", digestWindow, digestWindow / 10, false},
	} {
		mode = step.mode
		m.ObserveRound(step.offered, step.found)
		if got := hasFallback(set.List(), fallback.DigestsMiss); got != step.reported {
			t.Errorf("step %d: reported: %v", i, got)
		}
	}
}
