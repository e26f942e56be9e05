package backup

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"colod/coordinator/host/vmfiles"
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

// fakeSeries returns the directories of a VM's backups, the oldest first.
func fakeSeries(t *testing.T, count int) (dirs []string) {
	series := t.TempDir()
	for day := range count {
		at := time.Now().AddDate(0, 0, day)
		dirs = append(dirs, filepath.Join(series, at.Format(seriesTime)))
		fakeBackup(t, dirs[day], at, true)
	}
	return dirs
}

// TestBackupThatAnotherHostNeedsStays: the VM that uses it is off, so its file is not locked.
func TestBackupThatAnotherHostNeedsStays(t *testing.T) {
	need.Programs(t, "qemu-img")
	dirs, otherHost := fakeSeries(t, 3), t.TempDir()
	overlay := filepath.Join(otherHost, "try.qcow2")
	qemuImg(t, "create", "-u", "-f", "qcow2", "-F", "qcow2", "-b", filepath.Join(dirs[0], "web1-disk0.qcow2"), overlay, "1M")
	must.OK(t, vmfiles.Save(otherHost, []vmfiles.VM{{Name: "try", Files: []vmfiles.File{{Path: overlay, Written: true}}}}))
	for range 2 { // each night
		must.OK(t, keepNeeded(otherHost))
	}
	if deleted, err := pruneSeries(dirs[2], Owner{Identity: newVM("ours")}, 1, t.TempDir()); err != nil || !slices.Equal(deleted, dirs[1:2]) {
		t.Errorf("of %q, %q are deleted: %v", dirs, deleted, err)
	}
}

// TestSlowHostLeavesLaterBackup: two hosts back one VM up in a row. The first one comes to its
// retention only after the second backup, or after the second host's retention.
func TestSlowHostLeavesLaterBackup(t *testing.T) {
	for _, hosts := range [][]int{{0, 1}, {1, 0}} {
		dirs := fakeSeries(t, 2)
		for _, host := range hosts {
			_, err := pruneSeries(dirs[host], Owner{Identity: newVM("ours")}, 1, t.TempDir())
			must.OK(t, err)
		}
		if left := memberDirs(filepath.Dir(dirs[0])); !slices.Equal(left, dirs[1:]) {
			t.Errorf("hosts %v: of %q, %q are left", hosts, dirs, left)
		}
	}
}
