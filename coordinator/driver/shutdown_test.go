package driver

import (
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/session"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/disk"
	"colod/qmp/qemutest"
)

// TestKillIsReportedByBothHosts: right after the answer, also by the host that has only forwarded
// the request.
func TestKillIsReportedByBothHosts(t *testing.T) {
	for _, obeys := range []bool{true, false} {
		p := newTestPair(t)
		a, b := p.protected()
		grace, want := time.Hour, ""
		if !obeys {
			grace, want = time.Millisecond, pair.KilledLate
			p.QEMU("a").Lock()
		}
		must.OK(t, b.Ask(t.Context(), pair.Ask{Op: pair.OpStop, Grace: grace}))
		for _, side := range []*testSide{b, a} {
			if st, _ := side.Status(); st.Killed != want {
				t.Errorf("%s reports %q, want %q", st.Node, st.Killed, want)
			}
		}
	}
}

func TestRollbackSparesASlowVM(t *testing.T) {
	need.Programs(t, "qemu-img")
	a, _ := rollable(t, func(c *config.Pair) { c.VM.Grace = config.Duration(time.Second) })
	qemu := a.pair.QEMU("a")
	qemu.Lock()
	_, err := a.Disks().Rollback(t.Context(), "old", api.RollbackRequest{}, func(api.SnapshotProgress) {})
	if err == nil || !strings.Contains(err.Error(), "the VM keeps its disks") || !qemu.Lives() {
		t.Fatalf("the VM lives: %t; %v", qemu.Lives(), err)
	}
	must.OK(t, a.Ask(t.Context(), pair.Ask{Op: pair.OpStop})) // as with --now
	_, err = a.Disks().Rollback(t.Context(), "old", api.RollbackRequest{}, func(api.SnapshotProgress) {})
	must.OK(t, err)
}

func TestRestSparesASlowVM(t *testing.T) {
	p := newTestPair(t)
	a := p.start("a")
	a.awaitState("solo", "speaker")
	qemu := p.QEMU("a")
	qemu.Lock()
	if a.Rest(true); qemu.Presses() == 0 || !qemu.Lives() {
		t.Errorf("after %d presses, the VM lives: %t", qemu.Presses(), qemu.Lives())
	}
}

func TestHistoryLearnsOfEarlyWrites(t *testing.T) {
	p := newTestPair(t)
	a := p.start("a")
	a.awaitState("solo", "speaker")
	s, err := session.New("s", "b")
	must.OK(t, err)
	sock, link, now := filepath.Join(t.TempDir(), "s"), qemutest.NewSlowLink(), protect(s)
	defer now.end()
	stream, err := disk.NewPrimaryStream(sock, link.Dial, nil)
	must.OK(t, err)
	now.disks.Carry(stream)
	stream.ConfirmEarly()
	answer := link.WriteEarly(t, sock)
	a.Sessions.shared.Store(now)
	if !a.history.LacksWrites() {
		t.Error("the history does not learn of a write that is on its way")
	}

	answer()
	must.OK(t, stream.AwaitWrites(t.Context()))
	if a.history.LacksWrites() {
		t.Error("the history misses a write that has arrived")
	}
}
