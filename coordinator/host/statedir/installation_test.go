package statedir

import (
	"testing"

	"colod/coordinator/pair/identity"
	"colod/internal/test/must"
)

func TestInstallationOutlastsARestart(t *testing.T) {
	dir := t.TempDir()
	first, again, other := OpenInstallation(dir, "a"), OpenInstallation(dir, "a"), OpenInstallation(t.TempDir(), "a")
	if first.Installation == "" || again != first || other.Machine == first.Machine {
		t.Errorf("%+v, after a restart %+v, and on another machine %+v", first, again, other)
	}
}

func TestReplacedMachineGetsNoLink(t *testing.T) {
	self := OpenInstallation(t.TempDir(), "a")
	must.OK(t, AddReplaced(self.StateDir, []identity.Machine{{Name: "b", Installation: "old"}}))
	if self.Admit("b", "old") == nil || self.Admit("b", "new") != nil {
		t.Errorf("the old machine: %v; the new one: %v", self.Admit("b", "old"), self.Admit("b", "new"))
	}
	must.OK(t, AddReplaced(self.StateDir, []identity.Machine{self.Machine}))
	if self.Admit("b", "new") == nil {
		t.Error("a machine that was replaced opens a link")
	}
}
