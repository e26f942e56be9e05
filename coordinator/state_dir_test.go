package coordinator

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestCheckStateDir: a state_dir in which nothing can be kept is told of, with the cure.
func TestCheckStateDir(t *testing.T) {
	need.Root(t)
	t.Parallel()
	dir := t.TempDir()
	if err := unix.Mount("none", dir, "tmpfs", 0, "size=64k"); err != nil {
		t.Fatalf("mount a small file system (needs root): %v", err)
	}
	defer unix.Unmount(dir, unix.MNT_DETACH)
	n := &Daemon{cfg: &config.Config{StateDir: dir}}
	is := func(want string) {
		t.Helper()
		if err := n.checkStateDir(t.Context()); (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	is("")
	filler := filepath.Join(dir, "filler")
	if err := os.WriteFile(filler, make([]byte, 1<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
	is("no space left on device: make space there")
	must.OK(t, os.Remove(filler))
	is("")
	must.OK(t, unix.Mount("none", dir, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	is("read-only file system: find the cause")
	if left, err := os.ReadDir(dir); err != nil || len(left) != 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
}
