package restore

import (
	"path/filepath"
	"testing"

	"colod/cmd/internal/admin/backup"
	"colod/coordinator/api"
	"colod/coordinator/config"
)

// TestCDStaysOffOtherHosts: a seed has passwords, so only a host of the VM gets it.
func TestCDStaysOffOtherHosts(t *testing.T) {
	dir := t.TempDir()
	seed := filepath.Join(dir, "seed.iso")
	for _, isHere := range []bool{true, false} {
		r := NewJob("web1", Options{To: dir}, nil)
		r.Backup = &backup.Backup{Machine: &api.BackupMachine{CDROMs: map[string][]byte{seed: {1}}}}
		lost := r.selectLostCDs(&config.Pair{CDROMs: []string{seed}}, isHere)
		if (len(lost) == 1) != isHere || (len(r.Notes) == 1) == isHere {
			t.Errorf("this host has the VM: %t; it writes %q, and notes %q", isHere, lost, r.Notes)
		}
	}
}
