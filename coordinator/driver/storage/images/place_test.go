package images

import (
	"os"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/qmptest"
)

func TestMain(m *testing.M) {
	defer qmptest.Tidy()()
	m.Run()
}

// TestAdoptedImageIsTheOpenOne: an old image appears under the path while QEMU runs, and colod is
// restarted.
func TestAdoptedImageIsTheOpenOne(t *testing.T) {
	_, b := newPair(t, "disk")
	if path := b.FindDisplaced(); path != "" {
		t.Errorf("%s is displaced already", path)
	}
	must.OK(t, os.Rename(b.path("disk"), b.path("hidden")))
	b.write("disk", "monday")
	b.restart()
	b.NoteAdopted()
	if b.FindDisplaced() != b.path("disk") {
		t.Error("the status would not name the path")
	}
	b.NoteLeft()
	if w := b.Examine(true); !strings.Contains(w.Lost, "is not the file that the VM used") {
		t.Errorf("the VM would start from the old image: %+v", w)
	}
	must.OK(t, os.Rename(b.path("hidden"), b.path("disk")))
	if w := b.Examine(true); w.Lost != "" {
		t.Errorf("the right image is back: %+v", w)
	}
}

func TestCopyWaitsForTheMount(t *testing.T) {
	need.Root(t)
	h := newHost(t, "b", "pool/vm/disk")
	mount := func() {
		must.OK(t, os.MkdirAll(h.path("pool"), 0o700))
		must.OK(t, unix.Mount("colod-test", h.path("pool"), "tmpfs", 0, ""))
		t.Cleanup(func() { _ = unix.Unmount(h.path("pool"), unix.MNT_DETACH) })
		must.OK(t, os.Mkdir(h.path("pool/vm"), 0o700))
	}
	mount()
	h.write("pool/vm/disk", "data")
	h.boot("1.b")
	must.OK(t, unix.Unmount(h.path("pool"), unix.MNT_DETACH))
	h.restart()
	if err := h.CheckMounts(); err == nil || !strings.Contains(err.Error(), "nothing is mounted on "+h.path("pool")+":") {
		t.Errorf("without the mount: %v", err)
	}
	mount() // a new disk
	must.OK(t, h.CheckMounts())
	h.note.Files[0].Mount = findMount(h.dir) // where there was none before
	must.OK(t, h.CheckMounts())
	if len(h.events) != 1 || !strings.Contains(h.events[0], "has vanished") {
		t.Errorf("events: %q", h.events)
	}
}
