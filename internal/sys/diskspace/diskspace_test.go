package diskspace

import (
	"os"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

func TestLow(t *testing.T) {
	const g = 1 << 30
	for name, c := range map[string]struct {
		fs  FileSystem
		low bool
	}{
		"thin images, half full":   {FileSystem{Size: 100 * g, Free: 50 * g, growth: 500 * g}, false},
		"thin images, nearly full": {FileSystem{Size: 100 * g, Free: 9 * g, growth: 20 * g}, true},
		"allocated images":         {FileSystem{Size: 100 * g, Free: 5 * g}, false},
		"no room for overlays":     {FileSystem{Size: 100 * g, Free: g / 2}, true},
		"reports no size":          {FileSystem{}, false},
	} {
		if c.fs.low() != c.low {
			t.Errorf("%s: low is %v", name, !c.low)
		}
	}
}

// TestCheck fills a small file system that only this test's thread sees.
func TestCheck(t *testing.T) {
	need.Root(t)
	dir := t.TempDir()
	runtime.LockOSThread() // for good: the thread ends with the test, and its mounts with it
	must.OK(t, unix.Unshare(unix.CLONE_NEWNS))
	must.OK(t, unix.Mount("", "/", "", unix.MS_REC|unix.MS_PRIVATE, ""))
	must.OK(t, unix.Mount("none", dir, "tmpfs", 0, "size=20M"))
	defer unix.Unmount(dir, 0)
	must.OK(t, os.WriteFile(dir+"/a.raw", make([]byte, 4<<20), 0o600))
	images := map[string]int64{dir + "/a.raw": 64 << 20, dir + "/not-copied-yet.raw": 8 << 20}
	must.OK(t, Check(dir, images))
	must.OK(t, os.WriteFile(dir+"/other", make([]byte, 15<<20), 0o600))
	want := "the file system of " + dir + " is 95% full, with 1 MiB free, and the VMs' images there can grow by 68 MiB"
	if err := Check(dir, images); err == nil || err.Error() != want {
		t.Errorf("got %v, want %s", err, want)
	}
	if err := Check(dir, nil); err == nil || strings.Contains(err.Error(), "images") {
		t.Errorf("state_dir alone: %v", err)
	}
}

func TestFileSystemWithoutASizeIsNotFull(t *testing.T) {
	if free, err := Free("/proc/version"); err == nil {
		t.Errorf("%d bytes are free in a file system that reports no size", free)
	}
}
