package driver

import (
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
	"colod/qmp/relay"
)

// TestTakeoverOfSlowCopy: a secondary that does not answer during its takeover is asked until it
// does. If it dies, the VM is started again, and its output reaches clients.
func TestTakeoverOfSlowCopy(t *testing.T) {
	for _, dies := range []bool{false, true} {
		p := newTestPair(t)
		a, b := p.protected()
		copied := b.qemu.Load()
		qemu := copied.QEMU.(*platformtest.QEMU)
		s := b.Sessions.shared.Load()
		defer s.Relay().Cut()
		// the data path needs to know which checkpoint the copy continues from
		s.SetRelay(&platformtest.Relay{Now: relay.Stats{Phase: relay.Transferring}})
		qemu.Hang()
		b.Peers.Down("a", "it sent nothing")
		b.await("the question that is repeated", func(s api.PairStatus) bool { return strings.Contains(s.Reason, "colod keeps asking it") })
		if dies {
			qemu.Die("killed")
		} else {
			qemu.Wake()
		}
		b.awaitState("solo", "speaker")
		if now := b.qemu.Load(); (now == copied) == dies {
			t.Errorf("the copy died: %t; it was replaced: %t", dies, now != copied)
		}
		a.broken, b.broken = true, true // their links are
	}
}
