package disk

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestRestoreInterrupted: wherever the exchange is cut, the next colod completes it, and keeps the
// variables of before and not the restored ones.
func TestRestoreInterrupted(t *testing.T) {
	need.Programs(t, "qemu-img")
	for done := range 7 {
		l, s := withSaved(t)
		l.VariablesPath = filepath.Join(t.TempDir(), "vars")
		must.OK(t, os.WriteFile(l.VariablesPath, []byte("new"), 0o600))
		receive := func(d SavedDisk, f *os.File) error {
			data, err := os.ReadFile(l.savedFile(s.Name, &d))
			if err == nil {
				_, err = f.Write(data)
			}
			return err
		}
		kept := Saved{Format: 1, ID: "kept", Name: "kept"}
		r, err := l.PrepareRestore(t.Context(), "a backup", s.Disks, &Variables{l.VariablesPath, []byte("old")}, kept, receive, func(int, int64, int64) {})
		must.OK(t, err)
		l.begins(t, "new")
		r.Stage = rollbackMoves
		must.OK(t, l.noteRollback(r))
		var steps []func() error
		for _, m := range r.Moves {
			steps = append(steps, func() error { return os.Rename(m.Image, m.Saved) }, func() error { return os.Rename(m.Copy, m.Image) })
		}
		steps = append(steps, func() error { return os.WriteFile(l.keptVariablesPath(&kept), []byte("new"), 0o600) },
			func() error { return os.WriteFile(l.VariablesPath, []byte("old"), 0o600) })
		for _, step := range steps[:done] {
			must.OK(t, step())
		}
		_, err = l.Resume()
		must.OK(t, err)
		l.begins(t, "old")
		now, _ := os.ReadFile(l.VariablesPath)
		before, err := l.keptVariables(&kept)
		if err != nil || before == nil || string(before.Data) != "new" || string(now) != "old" {
			t.Errorf("after %d steps the variables are %q, and kept are %+v: %v", done, now, before, err)
		}
	}
}

// TestRestoreToDevice: the refusal needs no byte of the backup, and names a section that the manual
// has.
func TestRestoreToDevice(t *testing.T) {
	l, s := withSaved(t)
	l.Disks[1].Device = true
	const section = "Restore to a block device"
	if err := l.FitRestore(s.Disks); err == nil || !strings.Contains(err.Error(), section) {
		t.Errorf("a block device: %v", err)
	}
	if page, err := os.ReadFile("../../docs/backups.md"); err != nil || !strings.Contains(string(page), "# "+section+"\n") {
		t.Errorf("backups.md lacks %q: %v", section, err)
	}
}

// TestExchangeAfterDiskChanges: a snapshot or a backup gives its disks to a VM that has more or
// fewer.
func TestExchangeAfterDiskChanges(t *testing.T) {
	need.Programs(t, "qemu-img")
	has := func(d Disk, want string) {
		t.Helper()
		(&Layout{Disks: []Disk{d}}).begins(t, want)
	}
	kept, quiet := Saved{Format: 1, ID: "kept", Name: "kept"}, func(int, int64, int64) {}
	for name, prepare := range map[string]func(*Layout, *Saved) (*Rollback, error){
		"rollback": func(l *Layout, s *Saved) (*Rollback, error) { return l.PrepareRollback(t.Context(), s, kept, quiet) },
		"restore": func(l *Layout, s *Saved) (*Rollback, error) {
			return l.PrepareRestore(t.Context(), "a backup", s.Disks, nil, kept, func(d SavedDisk, f *os.File) error {
				_, err := f.WriteString("old")
				return errors.Join(err, f.Truncate(d.Size))
			}, quiet)
		},
	} {
		l, s := withSaved(t)
		added := Disk{Path: filepath.Join(t.TempDir(), "g-disk2-abcdef.qcow2"), Format: Raw, Size: 1 << 20, Kind: Replicated}
		l.Disks = append(l.Disks, added)
		if _, err := prepare(l, s); err == nil || !strings.Contains(err.Error(), "does not exist") {
			t.Errorf("%s with a lost image that it does not replace: %v", name, err)
		}
		must.OK(t, errors.Join(os.WriteFile(added.Path, []byte("own"), 0o600), os.Truncate(added.Path, added.Size)))
		r, err := prepare(l, s)
		must.OK(t, err)
		must.OK(t, errors.Join(l.Exchange(t.Context(), r), l.EndRollback()))
		has(l.Disks[1], "old")
		has(added, "own")

		l.Disks = l.Disks[1:] // the first disk is removed, and the exchange is undone
		back, err := l.Find("kept")
		must.OK(t, err)
		must.OK(t, l.Exchange(t.Context(), ready(t, l, back, "undone")))
		has(l.Disks[0], "new")
		has(added, "own")
	}
}

// TestSnapshotsOfADeletedVM: they are listed only if they are beside this VM's images.
func TestSnapshotsOfADeletedVM(t *testing.T) {
	l, s := withSaved(t)
	l.IsForeign = func(*Saved) bool { return true }
	_, err := l.Find(s.Name)
	must.OK(t, err)
	l.Disks[0].Path, l.Disks[1].Path = filepath.Join(t.TempDir(), "one"), filepath.Join(t.TempDir(), "two")
	if all, err := l.Saved(); err != nil || len(all) > 0 || l.MayBeNamed(s.Name) != nil {
		t.Errorf("the new VM has the snapshots %+v: %v", all, err)
	}
}
