package statedir

import (
	"testing"

	"github.com/rs/zerolog"

	"colod/internal/test/stored"
)

func TestStoredInstallation(t *testing.T) {
	id, err := LoadInstallation(stored.Copy(t, "a/installation.id").StateDir)
	if err != nil || id != "CQZPJTHT7O35" {
		t.Errorf("%q, %v", id, err)
	}
}

func TestStoredDrain(t *testing.T) {
	f := stored.Copy(t, "c/drain")
	state, err := ReadDrain(f.StateDir)
	if f.CheckWhole(t, state); err != nil || !state.Drained {
		t.Errorf("%+v, %v", state, err)
	}
}

func TestStoredWorkingMachine(t *testing.T) {
	f := stored.Copy(t, "a/pairs/guest/working")
	f.CheckWhole(t, ReadWorking(f.StateDir, "guest"))
}

func TestStoredBackupAge(t *testing.T) {
	f := stored.Copy(t, "a/backup-ages/guest")
	w := &BackupWatch{Path: f.Path, Log: zerolog.Nop()}
	w.Load()
	f.CheckWhole(t, w.age.Load())
}
