package volume

import (
	"context"
	"os"
	"path/filepath"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/util/atomicfile"
	"colod/qmp/disk/activitylog"
	"colod/qmp/nbd"
)

// cutAfter lets write make a file, cuts the power at once, and returns what is left of the file.
func cutAfter(t *testing.T, kind string, write func(path string)) []byte {
	t.Helper()
	need.Root(t)
	runtime.LockOSThread() // for good: the thread ends with the test, and its mounts with it
	must.OK(t, unix.Unshare(unix.CLONE_NEWNS))
	must.OK(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	dir := t.TempDir()
	v := Volume{File: filepath.Join(dir, "volume"), Dir: filepath.Join(dir, "fs")}
	t.Cleanup(func() { must.OK(t, v.Unmount(context.Background())) })
	must.OK(t, v.Make(t.Context(), kind, 512<<20))
	path := filepath.Join(v.Dir, "file")
	write(path)
	must.OK(t, v.Cut())
	must.OK(t, v.Remount(t.Context()))
	data, err := os.ReadFile(path)
	if !os.IsNotExist(err) {
		must.OK(t, err)
	}
	return data
}

// TestCutKeepsOnlyWhatWasSynced: a cut loses a plain write, and keeps the files that colod relies
// on after one. A cut at a random moment seldom meets a sync that is missing.
func TestCutKeepsOnlyWhatWasSynced(t *testing.T) {
	for _, kind := range Kinds {
		t.Run(kind+"/plain write", func(t *testing.T) {
			if data := cutAfter(t, kind, func(path string) { must.OK(t, os.WriteFile(path, []byte("new"), 0o600)) }); string(data) == "new" {
				t.Error("the write survived")
			}
		})
		t.Run(kind+"/replaced file", func(t *testing.T) {
			data := cutAfter(t, kind, func(path string) {
				must.OK(t, atomicfile.Replace(path, []byte("old")))
				must.OK(t, atomicfile.Replace(path, []byte("new")))
			})
			if string(data) != "new" {
				t.Errorf("the file has %q", data)
			}
		})
		t.Run(kind+"/activity log", func(t *testing.T) {
			sizes := []int64{8 * activitylog.RegionSize}
			data := cutAfter(t, kind, func(path string) {
				log, err := activitylog.Create(path, "s", sizes)
				must.OK(t, err)
				must.OK(t, log.Mark(0, nbd.Range{Off: 5 * activitylog.RegionSize, Len: 512}))
				must.OK(t, log.Close())
			})
			regions, err := activitylog.Parse(data, "s", sizes)
			if err != nil || len(regions[0]) != 1 || regions[0][0].Off != 5*activitylog.RegionSize {
				t.Errorf("the log has %v, %v", regions, err)
			}
		})
	}
}
