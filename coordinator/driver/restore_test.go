package driver

import (
	"bytes"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/util/sparse"
)

// backupOf is the request and the content of a restore to a disk that is full of one letter.
func backupOf(t *testing.T, letter string) (api.RestoreRequest, []byte) {
	t.Helper()
	var content bytes.Buffer
	w, err := sparse.NewWriter(&content, 1<<20)
	must.OK(t, err)
	must.OK(t, w.Put(0, bytes.Repeat([]byte(letter), 1<<20)))
	must.OK(t, w.End())
	disks := []api.RestoreDisk{{Disk: -1, Size: 1 << 20, Bytes: 1 << 20}}
	return api.RestoreRequest{Time: time.Now(), Disks: disks, Variables: []byte("variables " + letter)}, content.Bytes()
}

func quiet(api.SnapshotProgress) {}

// TestRestore: only a whole backup replaces disks and UEFI variables, and a rollback brings both
// back.
func TestRestore(t *testing.T) {
	need.Programs(t, "qemu-img")
	a, has := rollable(t)
	l := a.disks.Layout()
	l.VariablesPath = filepath.Join(t.TempDir(), "vars")
	must.OK(t, os.WriteFile(l.VariablesPath, []byte("variables n"), 0o600))
	expect := func(when, letter string) {
		t.Helper()
		a.awaitState("solo", "speaker")
		variables, err := os.ReadFile(l.VariablesPath)
		if got := has(); err != nil || got != letter || string(variables) != "variables "+letter {
			t.Fatalf("%s the guest has the disk %q and %q, want %q: %v", when, got, variables, letter, err)
		}
		for _, pattern := range []string{".rollback", ".snapshots/restore-*"} {
			if left, _ := filepath.Glob(l.Disks[0].Path + pattern); len(left) > 0 {
				t.Errorf("%s there is still %q", when, left)
			}
		}
	}
	req, content := backupOf(t, "b")
	for _, wrong := range [][]byte{nil, content[:len(content)/2], content[:len(content)-12], append(bytes.Clone(content), 0)} {
		if _, err := a.Disks().RestoreBackup(t.Context(), req, bytes.NewReader(wrong), quiet); err == nil {
			t.Fatalf("%d bytes of %d are restored", len(wrong), len(content))
		}
		expect("after a broken request", "n")
	}
	for want, disks := range map[string][]api.RestoreDisk{
		"add one with colod disk add":       {{Size: 512}, {Disk: 1, Size: 512}},
		"enlarge it with colod disk resize": {{Size: 2 << 20}},
		"the backup has disk 1":             {{Disk: 1, Size: 512}},
		"disk 0 twice":                      {{Size: 512}, {Size: 512}},
	} {
		if err := a.Disks().CheckRestore(api.RestoreRequest{Disks: disks}); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%+v: %v, want %q", disks, err, want)
		}
	}
	kept, err := a.Disks().RestoreBackup(t.Context(), req, bytes.NewReader(content), quiet)
	must.OK(t, err)
	expect("after the restore", "b")
	_, err = a.Disks().Rollback(t.Context(), kept.Name, api.RollbackRequest{}, quiet)
	must.OK(t, err)
	expect("after the rollback", "n")

	must.OK(t, a.Ask(t.Context(), pair.Ask{Op: pair.OpStop}))
	must.OK(t, os.Remove(l.Disks[0].Path))
	_, err = a.Disks().RestoreBackup(t.Context(), req, bytes.NewReader(content), quiet)
	must.OK(t, err)
	expect("after the restore of a deleted image", "b")
}

// TestDamagedSnapshotDescription: one description that cannot be read costs no other snapshot, and
// not its own images.
func TestDamagedSnapshotDescription(t *testing.T) {
	need.Programs(t, "qemu-img")
	a, has := rollable(t)
	l := a.disks.Layout()
	must.OK(t, os.WriteFile(filepath.Join(l.Dir, "snapshots", "2.json"), []byte(`{"format": 1, "na`), 0o600))
	must.OK(t, os.WriteFile(filepath.Join(l.Disks[0].Path+".snapshots", "torn.qcow2"), nil, 0o600))
	if all, err := a.Disks().Snapshots(); err != nil || len(all) != 1 {
		t.Errorf("%+v, %v", all, err)
	}
	if err := l.MayBeNamed("torn"); err == nil {
		t.Error("a new snapshot may replace the images of the damaged one")
	}
	if _, err := a.Disks().Rollback(t.Context(), "old", api.RollbackRequest{}, quiet); err != nil || has() != "o" {
		t.Errorf("rollback: %v", err)
	}
}

// TestRestoreOfLostImage: the host returns without the image, or with an emptied one. The VM then
// neither starts nor can be shut down, and a restore is the way out.
func TestRestoreOfLostImage(t *testing.T) {
	need.Programs(t, "qemu-img")
	for name, lose := range map[string]func(string) error{"deleted": os.Remove, "emptied": func(path string) error { return os.Truncate(path, 0) }} {
		a, has := rollable(t)
		// a new VM may begin with any image
		must.OK(t, a.Ask(t.Context(), pair.Ask{Op: pair.OpStop}))
		must.OK(t, a.Ask(t.Context(), pair.Ask{Op: pair.OpStart}))
		a.awaitState("solo", "speaker")
		a.end(t)
		if qemu := a.pair.Hosts.QEMU(a.dir); qemu != nil {
			qemu.Die("the host has lost power")
		}
		must.OK(t, lose(a.disks.Layout().Disks[0].Path))
		a = a.restart()
		a.await("the wait for the image", func(st api.PairStatus) bool {
			return st.State == "idle" && strings.Contains(st.Reason, "the VM does not run")
		})
		req, content := backupOf(t, "b")
		if _, err := a.Disks().RestoreBackup(t.Context(), req, bytes.NewReader(content), quiet); err != nil {
			t.Fatalf("%s: %v\n%s", name, err, a.log.String())
		}
		a.awaitState("solo", "speaker")
		if keeps, _ := a.disks.Keeps("b"); has() != "b" || !keeps {
			t.Errorf("%s: the guest has the disk %q; the other node is to keep its own: %v", name, has(), keeps)
		}
	}
}

// TestFailedRestoreOfLostImageEnds: the VM neither gets the backup nor starts without it. The
// command says why.
func TestFailedRestoreOfLostImageEnds(t *testing.T) {
	need.Programs(t, "qemu-img")
	a, _ := rollable(t)
	// a new VM may begin with any image
	for _, op := range []pair.Op{pair.OpStop, pair.OpStart, pair.OpStop} {
		must.OK(t, a.Ask(t.Context(), pair.Ask{Op: op}))
	}
	l := a.Disks().Layout()
	must.OK(t, l.BeginCopy("s", "b")) // so the exchange is refused too
	req, content := backupOf(t, "b")
	if _, err := a.Disks().RestoreBackup(t.Context(), req, bytes.NewReader(content), quiet); err == nil || !strings.Contains(err.Error(), "unfinished") {
		t.Errorf("restore: %v", err)
	}
}
