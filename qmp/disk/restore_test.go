package disk

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestRestoreInterrupted: wherever the exchange is cut, the next colod completes it, and keeps the
// variables of before and not the restored ones.
func TestRestoreInterrupted(t *testing.T) {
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

// TestRestoreToDevice: the refusal needs no byte of the backup, and names a section that the manual has.
func TestRestoreToDevice(t *testing.T) {
	l, s := withSaved(t)
	l.Disks[1].Device = true
	const section = "Restore to a block device"
	if err := l.FitRestore(s.Disks); err == nil || !strings.Contains(err.Error(), section) {
		t.Errorf("a block device: %v", err)
	}
	if page, err := os.ReadFile("../../docs/reference/backups.md"); err != nil || !strings.Contains(string(page), "# "+section+"\n") {
		t.Errorf("backups.md lacks %q: %v", section, err)
	}
}
