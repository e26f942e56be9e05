package disk

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestSnapshotFilledByOthers: a backup that fails because something else has taken the room says
// that there is none.
func TestSnapshotFilledByOthers(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "fs")
	smallFS(t, dir, "4m")
	l := &Layout{Dir: dir, Disks: []Disk{{Path: "/image", Format: Raw, Size: 64 << 20, Kind: Replicated}}}
	must.OK(t, os.WriteFile(l.kept(0), nil, 0o600))
	must.OK(t, os.Truncate(l.kept(0), 64<<20))
	if l.SnapshotFull() {
		t.Error("full although there is room")
	}
	if err := os.WriteFile(filepath.Join(dir, "filler"), make([]byte, 8<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
		t.Fatal(err)
	}
	if !l.SnapshotFull() {
		t.Error("not full although the file system is")
	}
}

// TestLedgerWithoutSpace: what has happened to the images counts although the ledger's file system
// is full or can only be read.
func TestLedgerWithoutSpace(t *testing.T) {
	need.Root(t)
	for _, c := range []struct {
		name  string
		first bool // the ledger's first entry
		flags uintptr
		saved bool // also for the next colod, before there is room again
	}{
		{name: "full", saved: true},
		{name: "full, and no ledger yet", first: true},
		{name: "read-only", flags: unix.MS_RDONLY},
	} {
		t.Run(c.name, func(t *testing.T) {
			dir := filepath.Join(t.TempDir(), "fs")
			smallFS(t, dir, "64k")
			layout := func() *Layout {
				return &Layout{Dir: dir, Disks: []Disk{{Path: "/image", Format: Raw, Size: 1 << 20, Kind: Replicated}}}
			}
			l := layout()
			if !c.first {
				must.OK(t, l.BeginCopy("s", "a"))
				must.OK(t, l.EndCopy("s"))
			}
			filler := filepath.Join(dir, "filler")
			if err := os.WriteFile(filler, make([]byte, 1<<20), 0o600); !errors.Is(err, unix.ENOSPC) {
				t.Fatal(err)
			}
			must.OK(t, unix.Mount("", dir, "", unix.MS_REMOUNT|c.flags, ""))
			if err := l.LeftBehind("b"); (err == nil) != c.saved {
				t.Errorf("saved: %v", err)
			}
			if err := l.Usable(); !errors.Is(err, ErrStale) {
				t.Errorf("a guest may be started from outdated images: %v", err)
			}
			if err := layout().Usable(); errors.Is(err, ErrStale) != c.saved {
				t.Errorf("after a restart of colod: %v", err)
			}
			// A copy that cannot be noted does not begin, and changes nothing.
			if err := l.BeginCopy("t", "b"); (err == nil) != c.saved {
				t.Errorf("copy: %v", err)
			}
			if c.saved {
				return
			}
			must.OK(t, unix.Mount("", dir, "", unix.MS_REMOUNT, ""))
			must.OK(t, os.Remove(filler))
			if err := l.Usable(); !errors.Is(err, ErrStale) {
				t.Errorf("with room again: %v", err)
			}
			if err := layout().Usable(); !errors.Is(err, ErrStale) {
				t.Errorf("with room again, after a restart of colod: %v", err)
			}
			must.OK(t, l.BeginCopy("t", "b"))
			must.OK(t, l.EndCopy("t"))
			if err := l.Usable(); err != nil {
				t.Errorf("what was noted without room still counts after a whole copy: %v", err)
			}
		})
	}
}
