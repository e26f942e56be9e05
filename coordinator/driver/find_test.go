package driver

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"testing"
)

// TestBackupBeforeCrash: what a backup needed is removed, although its QEMU has ended with the
// host.
func TestBackupBeforeCrash(t *testing.T) {
	a, _ := rollable(t)
	kept := filepath.Join(a.disks.Layout().Dir, "disk0-kept.qcow2")
	a.end(t)
	a.pair.Hosts.QEMU(a.dir).Die("the host has lost power")
	if err := os.WriteFile(kept, nil, 0o600); err != nil {
		t.Fatal(err)
	}
	a.restart().awaitState("solo", "speaker")
	if _, err := os.Stat(kept); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("it is still there: %v", err)
	}
}
