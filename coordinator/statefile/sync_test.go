package statefile

import (
	"os"
	"path/filepath"
	"testing"

	"colod/internal/test/syncwatch"
)

func TestWriteAndRemovalAreSynced(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		dir := t.TempDir()
		path := filepath.Join(dir, "note")
		exists := func() bool { _, err := os.Stat(path); return err == nil }
		w.Require(t, dir, exists, func() error { return Write(path, "kind", 1) })
		w.Require(t, dir, func() bool { return !exists() }, func() error { return Remove(path) })
	})
}
