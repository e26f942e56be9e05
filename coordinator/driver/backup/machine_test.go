package backup

import (
	"os"
	"path/filepath"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/qmp/disk"
)

// TestSmallCDsAreInTheBackup: a large or a missing CD neither fails the backup nor takes the room.
func TestSmallCDsAreInTheBackup(t *testing.T) {
	dir := t.TempDir()
	k := &Backups{Ctx: t.Context(), Config: &config.Pair{CDROMs: []string{filepath.Join(dir, "missing")}}, Layout: new(disk.Layout)}
	for i, size := range []int{api.MaxVariables + 1, api.MaxVariables - 5, 6, 5} {
		k.Config.CDROMs = append(k.Config.CDROMs, filepath.Join(dir, string(rune('a'+i))))
		must.OK(t, os.WriteFile(k.Config.CDROMs[i+1], make([]byte, size), 0o600))
	}
	k.now.Store(&backup{BackupSnapshot: api.BackupSnapshot{ID: "1"}, ctx: t.Context()})
	m, err := k.Machine("1")
	must.OK(t, err)
	if len(m.CDROMs) != 2 || m.CDROMs[filepath.Join(dir, "b")] == nil || len(m.CDROMs[filepath.Join(dir, "d")]) != 5 {
		t.Errorf("the backup has %d CD images, or the wrong ones", len(m.CDROMs))
	}
}
