package statefile

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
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

func TestRenewalIsSynced(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		path := filepath.Join(t.TempDir(), "note")
		has := func(want int) func() bool {
			return func() bool { var n int; return Read(path, "kind", &n) == nil && n == want }
		}
		w.Require(t, filepath.Dir(path), has(1), func() error { return Renew(path, "kind", 1) })
		w.Require(t, path, has(2), func() error { return Renew(path, "kind", 2) })
	})
}

// TestTornRenewal: whichever sectors reach the disk before a power cut, the file has a whole value.
func TestTornRenewal(t *testing.T) {
	type note struct {
		First int
		Text  string
		Last  int
	}
	dir := t.TempDir()
	path, same, torn := filepath.Join(dir, "note"), filepath.Join(dir, "same"), filepath.Join(dir, "torn")
	for length := 0; length < 3*sector; length += 61 {
		text := strings.Repeat("x", length)
		was := note{1, text, 1}
		for _, next := range []note{{1, text, 2}, {2, text, 2}, {1, text, 10}, {1, text + text, 1}} {
			must.OK(t, errors.Join(Renew(path, "kind", was), os.RemoveAll(same), os.Link(path, same)))
			before, err := os.ReadFile(same)
			must.OK(t, errors.Join(err, Renew(path, "kind", next)))
			after, err := os.ReadFile(same) // unchanged if the file was replaced
			must.OK(t, err)
			var got note
			if must.OK(t, Read(path, "kind", &got)); got != next {
				t.Fatalf("%+v, want %+v", got, next)
			}
			for at := 0; at < len(before); at += sector {
				must.OK(t, os.WriteFile(torn, slices.Concat(before[:at], after[at:at+sector], before[at+sector:]), 0o600))
				if err := Read(torn, "kind", &got); err != nil || got != was && got != next {
					t.Fatalf("%d bytes, with the sector at %d alone: %v", len(before), at, err)
				}
			}
		}
	}
}
