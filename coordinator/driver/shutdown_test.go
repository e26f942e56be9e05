package driver

import (
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/wiretext"
)

// TestKillIsReportedByBothHosts: right after the answer, also by the host that has only forwarded
// the request.
func TestKillIsReportedByBothHosts(t *testing.T) {
	for _, obeys := range []bool{true, false} {
		p := newTestPair(t)
		a, b := p.protected()
		grace, want := time.Hour, ""
		if !obeys {
			grace, want = time.Millisecond, wiretext.KilledLate
			p.VM("a").Lock()
		}
		must.OK(t, b.Ask(t.Context(), pair.Ask{Op: pair.OpStop, Grace: grace}))
		for _, side := range []*testSide{b, a} {
			if st, _ := side.Status(); st.Killed != want {
				t.Errorf("%s reports %q, want %q", st.Node, st.Killed, want)
			}
		}
	}
}

func TestRollbackReportsAKill(t *testing.T) {
	need.Programs(t, "qemu-img")
	a, _ := rollable(t)
	a.pair.VM("a").Lock()
	kept, err := a.Disks().Rollback(t.Context(), "old", api.RollbackRequest{}, func(api.SnapshotProgress) {})
	must.OK(t, err)
	if kept.Killed != wiretext.KilledLate {
		t.Errorf("killed is %q", kept.Killed)
	}
}
