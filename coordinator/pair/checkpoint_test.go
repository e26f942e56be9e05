package pair

import (
	"strings"
	"testing"
	"time"
)

// TestArmingTakesItsTime: the first checkpoint may take longer the more memory the VM has, since
// the other host may have to copy all of that memory. Later checkpoints get no extra time.
func TestArmingTakesItsTime(t *testing.T) {
	const gib = 1 << 30
	for memory, want := range map[int64]time.Duration{0: 10 * time.Second, gib: 12 * time.Second, 64 * gib: 138 * time.Second} {
		m := New(Config{VM: "g", Self: "a", Peers: []string{"b"}})
		m.state, m.role, m.partner, m.session, m.syncing.step = Syncing, Primary, "b", "s-1", syncCopying
		m.Step(Copied{Session: "s-1", Memory: memory})
		if got := m.clock.deadlines[timerPhase] - m.clock.now; got != want {
			t.Errorf("%d GiB: the first checkpoint may take %v, want %v", memory/gib, got, want)
		}
		if acts := m.Step(expired{timerPhase}); m.state == Syncing || !strings.Contains(m.reason, want.String()) {
			t.Errorf("after that the state is %v (%s), with %v", m.state, m.reason, acts)
		}
		m.state = Protected
		m.requestCheckpoint(reasonManual)
		if got := m.clock.deadlines[timerPhase] - m.clock.now; got != 10*time.Second {
			t.Errorf("a later checkpoint may take %v", got)
		}
	}
}
