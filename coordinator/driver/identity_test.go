package driver

import (
	"os"
	"testing"

	"colod/coordinator/host/statedir"
	"colod/coordinator/pair/identity"
	"colod/internal/test/must"
)

// TestUnreadableInstallationKeepsTheHistory: a host without a report would pass for one whose
// disks have no history.
func TestUnreadableInstallationKeepsTheHistory(t *testing.T) {
	d := newTestPair(t).start("a")
	d.awaitState("solo", "speaker")
	var before *identity.Report
	d.loop.call(func() { before = d.history.Report() })
	next := &Driver{stateDir: t.TempDir(), host: d.host, cfg: d.cfg, log: d.Driver.log}
	next.disks.Disks = d.disks.Disks
	// root cannot read it either
	must.OK(t, os.Mkdir(statedir.LocateInstallation(next.stateDir), 0o700))
	if r := next.openHistory(before.History).Report(); r == nil || r.Head() != before.Head() || r.Installation != before.Installation {
		t.Errorf("the host reports %+v, want %+v", r, before)
	}
	if next.openHistory(identity.History{}).Report() == nil {
		t.Error("a host without a saved history sends no report")
	}
}
