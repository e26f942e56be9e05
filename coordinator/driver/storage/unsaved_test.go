package storage

import (
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// A launch reads the ledger from the disk. If that lacks a takeover, the VM would boot from images
// into which its overlays are half committed.
func TestNoLaunchAfterAnUnsavedTakeover(t *testing.T) {
	need.Root(t)
	path, state := filepath.Join(t.TempDir(), "image"), t.TempDir()
	must.OK(t, os.WriteFile(path, []byte("data"), 0o600))
	must.OK(t, unix.Mount("none", state, "tmpfs", 0, "size=1m"))
	defer unix.Unmount(state, unix.MNT_DETACH)
	l := machine.Disks(&config.Pair{Name: "g", Disks: []config.Disk{{Path: path, Format: "raw", Size: 1 << 20, Kind: "replicated"}}}, state)
	k := newTestPair().disks(t, l)
	k.Opened()
	must.OK(t, unix.Mount("none", state, "", unix.MS_REMOUNT|unix.MS_RDONLY, ""))
	if k.layout.Promoting() == nil {
		t.Fatal("the ledger was written")
	}
	if k.Left(); k.inspect(false) == nil {
		t.Error("the launch goes on")
	}
}
