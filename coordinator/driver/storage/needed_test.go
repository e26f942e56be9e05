package storage

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/host/vmfiles"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/disk"
)

// TestSnapshotOfAnotherVMStays: a snapshot that is another VM's backing file is neither deleted nor
// overwritten, and an image that is one is not rolled back.
func TestSnapshotOfAnotherVMStays(t *testing.T) {
	need.Programs(t, "qemu-img")
	a, b := savedHost(t, "a"), savedHost(t, "b")
	b.StateDir, b.Say = t.TempDir(), func(string) {}
	s := disk.Saved{Format: 1, ID: "1", Name: "golden", Disks: []disk.SavedDisk{{Format: disk.Raw, Size: 1 << 20, Bytes: 1 << 20}}}
	must.OK(t, a.layout.MayReceive(&s))
	f, err := a.layout.Receiving(&s, &s.Disks[0])
	must.OK(t, err)
	must.OK(t, f.Truncate(1<<20))
	must.OK(t, f.Close())
	must.OK(t, a.layout.Keep(&s))
	_, err = askHost(t, a, b, savedRequest{Op: "put", Saved: &s})
	must.OK(t, err)
	image, overlay := b.layout.Disks[0].Path, filepath.Join(b.StateDir, "web.qcow2")
	golden := image + ".snapshots/golden.raw"
	baseOn := func(base string) {
		out, err := exec.Command("qemu-img", "create", "-q", "-f", "qcow2", "-F", "raw", "-b", base, overlay).CombinedOutput()
		if err != nil {
			t.Fatal(err, string(out))
		}
	}
	baseOn(golden)
	must.OK(t, vmfiles.Save(b.StateDir, []vmfiles.VM{{Name: "web", Files: []vmfiles.File{{Path: overlay, Written: true}}}}))

	if err := b.refuseNeeded(s); err == nil || !strings.Contains(err.Error(), "VM web") {
		t.Errorf("a deletion on this host: %v", err)
	}
	_, err = askHost(t, a, b, savedRequest{Op: "delete", Saved: &s})
	must.OK(t, err)
	if _, err := b.layout.Find("golden"); err == nil {
		t.Error("the snapshot is still listed")
	}
	if _, err := os.Stat(golden); err != nil {
		t.Errorf("a deletion by the other host: %v", err)
	}
	s.ID = "2"
	if _, err := askHost(t, a, b, savedRequest{Op: "put", Saved: &s}); err == nil || !strings.Contains(err.Error(), "VM web") {
		t.Errorf("a new snapshot of that name: %v", err)
	}
	must.OK(t, b.refuseReplacing())
	if baseOn(image); b.refuseReplacing() == nil {
		t.Error("the backing file of another VM can be rolled back")
	}
}
