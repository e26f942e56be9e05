package backup

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"

	"colod/internal/site/vmfiles"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestBackupOfAVMInUseStays: a VM runs from an overlay on an old backup.
func TestBackupOfAVMInUseStays(t *testing.T) {
	need.Programs(t, "qemu-img")
	state := t.TempDir()
	var all []member
	for range 2 {
		dir := t.TempDir()
		all = append(all, member{dir: dir, images: []string{filepath.Join(dir, "disk0.qcow2")}})
		must.OK(t, os.WriteFile(filepath.Join(dir, "disk0.qcow2"), make([]byte, 1024), 0o600))
	}
	overlay := filepath.Join(state, "try.qcow2")
	if out, err := exec.Command("qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", all[0].images[0], overlay).CombinedOutput(); err != nil {
		t.Fatal(err, string(out))
	}
	must.OK(t, vmfiles.Save(state, []vmfiles.VM{{Name: "try", Files: []vmfiles.File{{Path: overlay, Written: true}}}}))
	deleted, err := deleteMembers(all, state)
	if _, gone := os.Stat(all[0].images[0]); err != nil || gone != nil || !slices.Equal(deleted, []string{all[1].dir}) {
		t.Errorf("deleted %q: %v, %v", deleted, err, gone)
	}
}
