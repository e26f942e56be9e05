package session

import (
	"testing"

	"colod/coordinator/host/platform"
	"colod/internal/test/must"
	"colod/qmp/relay"
)

type stuckRelay struct {
	platform.Relay
	stats relay.Stats
}

func (r stuckRelay) Stats() relay.Stats { return r.stats }

// TestWhoWaits: when the stream stands still, only the QEMU that does not do its part is blamed for
// its silent monitor.
func TestWhoWaits(t *testing.T) {
	for name, c := range map[string]struct {
		stats relay.Stats
		waits bool
	}{
		"primary whose state is not taken":    {relay.Stats{Primary: true, Phase: relay.Transferring, Unread: true}, true},
		"the same in the first copy":          {relay.Stats{Primary: true, Phase: relay.Copying, Unread: true}, true},
		"primary that sends nothing":          {relay.Stats{Primary: true, Phase: relay.Transferring}, false},
		"primary between checkpoints":         {relay.Stats{Primary: true, Phase: relay.Idle, Unread: true}, false},
		"secondary that gets nothing":         {relay.Stats{Phase: relay.Transferring}, true},
		"secondary that does not read":        {relay.Stats{Phase: relay.Transferring, Unread: true}, false},
		"secondary that has the whole of one": {relay.Stats{Phase: relay.Loading}, false},
	} {
		s, err := New("s", "b")
		must.OK(t, err)
		if s.SetRelay(stuckRelay{stats: c.stats}); s.Waits() != c.waits {
			t.Errorf("%s: waits %v, want %v", name, !c.waits, c.waits)
		}
	}
}
