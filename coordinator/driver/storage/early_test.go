package storage

import (
	"context"
	"path/filepath"
	"testing"

	"colod/coordinator/host/platform"
	"colod/internal/test/must"
	"colod/qmp/disk"
	"colod/qmp/disk/activitylog"
	"colod/qmp/qemutest"
)

// delayWrite gives a session a stream that has confirmed a write, which arrives only with answer.
func delayWrite(t *testing.T, s *Session) (answer func()) {
	sock, link := filepath.Join(t.TempDir(), "s"), qemutest.NewSlowLink()
	stream, err := disk.NewPrimaryStream(sock, link.Dial, nil)
	must.OK(t, err)
	s.Carry(stream)
	stream.ConfirmEarly()
	return link.WriteEarly(t, sock)
}

// TestRecordsOutliveEarlyWrites: neither a round nor a new bitmap forgets a write that the other
// host lacks.
func TestRecordsOutliveEarlyWrites(t *testing.T) {
	primary, secondary := newTrailHost(t), newTrailHost(t)
	primary.connect(t, secondary)
	secondary.writeOut = func(context.Context, *Session) error { return nil }
	s := primary.session
	must.OK(t, s.sendRound(t.Context(), 2))
	must.OK(t, primary.renewBitmapsOnce(t.Context(), s, emptyQEMU{}))

	delayWrite(t, s)
	s.Stream().Cut()
	if err := s.sendRound(t.Context(), 3); err == nil || secondary.savedRound() != 2 {
		t.Errorf("the other host has noted round %d: %v", secondary.savedRound(), err)
	}
	if primary.renewBitmapsOnce(t.Context(), s, emptyQEMU{}) == nil {
		t.Error("the bitmaps were renewed")
	}
}

// TestCrosscheckAfterAPowerOff: the activity log excuses a difference only if a write was lost.
func TestCrosscheckAfterAPowerOff(t *testing.T) {
	for _, arrives := range []bool{true, false} {
		n := newTrailHost(t)
		if answer := delayWrite(t, n.session); arrives {
			answer()
			must.OK(t, n.session.awaitWrites(t.Context()))
		}
		n.session.Cut()
		n.Left()

		n.Disks = New(n.Options)
		must.OK(t, n.BeforeLaunch(platform.Turn{}, false, false, false))
		n.followTrail(t.Context(), emptyQEMU{})
		if from := n.known().Origin; from.Session != n.session.Name {
			t.Fatalf("the VM has booted from %+v", from)
		}
		check := n.planCrosscheck(&talker{terms: activitylog.Terms{0: activitylog.Logged}}, nil)
		if counts := check.Logs != nil; counts == arrives {
			t.Errorf("the write has arrived: %t; the log counts: %t", arrives, counts)
		}
	}
}
