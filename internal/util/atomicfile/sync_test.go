package atomicfile

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/syncwatch"
)

func has(path, text string) func() bool {
	return func() bool { data, _ := os.ReadFile(path); return string(data) == text }
}

// The content is synced before it gets its name, and the directory after that.
func TestReplaceSyncsInOrder(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		dir := t.TempDir()
		path := filepath.Join(dir, "f")
		next := filepath.Join(dir, Leftover(path))
		replace := func(text string) func() error { return func() error { return Replace(path, []byte(text)) } }
		w.Require(t, dir, has(path, "1"), replace("1"))
		w.Require(t, next, has(path, "1"), replace("2"))
		if err := w.Fail(next, replace("3")); err == nil || errors.Is(err, ErrUnsynced) || !has(path, "2")() {
			t.Errorf("content that is not synced has replaced the file: %v", err)
		}
		if err := w.Fail(dir, replace("4")); !errors.Is(err, ErrUnsynced) {
			t.Errorf("the directory is not synced: %v", err)
		}
	})
}

func TestNewNamesAreSynced(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		for _, parent := range []string{".", "a"} {
			dir := t.TempDir()
			w.Require(t, filepath.Join(dir, parent), nil, func() error { return MkdirAll(filepath.Join(dir, "a/b"), 0o700) })
		}
		dirs := [2]string{t.TempDir(), t.TempDir()}
		for i, dir := range dirs {
			from, to := filepath.Join(dirs[0], "f"), filepath.Join(dirs[1], fmt.Sprint(i))
			must.OK(t, os.WriteFile(from, []byte("x"), 0o600))
			w.Require(t, dir, has(to, "x"), func() error { return Rename(from, to) })
		}
	})
}
