package disk

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp"
)

// TestRollbackOfRawDiskWithHeader: a VM cannot forbid its rollback by writing a qcow2 header.
func TestRollbackOfRawDiskWithHeader(t *testing.T) {
	need.Programs(t, "qemu-img")
	l, s := withSaved(t)
	path := l.Disks[0].Path
	must.OK(t, exec.Command("qemu-img", "create", "-u", "-f", QCOW2, "-b", l.Disks[1].place(), "-F", Raw, path, "1M").Run())
	must.OK(t, os.Truncate(path, 1<<20))
	if files := l.backingFiles([]string{path}); len(files) > 0 {
		t.Errorf("qemu-img may read %q", files)
	}
	must.OK(t, l.Exchange(t.Context(), ready(t, l, s, "kept")))
	l.begins(t, "old")
}

// TestChangedBackingFile: an image passes the check with the backing file that it came with, and
// with no other.
func TestChangedBackingFile(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	for _, name := range []string{"base", "key"} {
		must.OK(t, os.WriteFile(at(name), make([]byte, 1<<20), 0o600))
	}
	l := &Layout{Dir: at("overlays"), Backing: qmp.BackingList(at("backing")), Disks: []Disk{{Path: at("image"), Format: QCOW2, Size: 1 << 20, Kind: Replicated}}}
	must.OK(t, exec.Command("qemu-img", "create", "-f", QCOW2, "-b", "base", "-F", Raw, at("image")).Run())
	must.OK(t, l.Check(t.Context(), false))
	must.OK(t, l.Check(t.Context(), false))
	must.OK(t, exec.Command("qemu-img", "rebase", "-u", "-b", "key", "-F", Raw, at("image")).Run())
	if err := l.Check(t.Context(), false); err == nil || !strings.Contains(err.Error(), "key, which it did not have when colod first opened it") {
		t.Errorf("answered with: %v", err)
	}
}
