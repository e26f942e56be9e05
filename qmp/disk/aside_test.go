package disk

import (
	"bytes"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

func imageLayout(t *testing.T, format string) (*Layout, *Disk) {
	t.Helper()
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	l := &Layout{Dir: filepath.Join(dir, "state"), Disks: []Disk{{Path: filepath.Join(dir, "image"), Format: format, Size: 1 << 20, Kind: Replicated}}}
	must.OK(t, l.create(t.Context(), l.Disks[0].Path, 1<<20, "-f", format))
	return l, &l.Disks[0]
}

func occupy(t *testing.T, d *Disk) {
	t.Helper()
	if out, err := exec.Command("qemu-img", "dd", "-f", "raw", "-O", d.Format, "bs=64k", "count=2", "if=/proc/self/exe", "of="+d.Path+".new").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	must.OK(t, os.Rename(d.Path+".new", d.Path))
}

// TestBlank: an image as qemu-img makes it is told from one that a VM has used.
func TestBlank(t *testing.T) {
	for _, format := range []string{Raw, QCOW2} {
		_, d := imageLayout(t, format)
		if blank, err := d.Blank(); !blank || err != nil {
			t.Errorf("%s: a new image is blank: %v, %v", format, blank, err)
		}
		occupy(t, d)
		if blank, err := d.Blank(); blank || err != nil {
			t.Errorf("%s: a used image is blank: %v, %v", format, blank, err)
		}
	}
}

// TestFormerImage: an image that nobody knows to be older is there until the copy that takes its
// place is whole, and until then an operator can go back to it.
func TestFormerImage(t *testing.T) {
	l, d := imageLayout(t, Raw)
	must.OK(t, l.SetAside([]bool{true}, false))
	if _, err := os.Stat(d.Path); err != nil {
		t.Errorf("an empty image is kept: %v", err)
	}
	occupy(t, d)
	want, err := os.ReadFile(d.Path)
	must.OK(t, err)
	for range 2 { // the second time after a copy that was interrupted
		must.OK(t, errors.Join(l.SetAside([]bool{true}, false), os.WriteFile(d.Path, []byte("half a copy"), 0o600), l.BeginCopy("s", "a")))
	}
	if !l.KeepsFormer() || !errors.Is(l.Usable(), ErrUnfinished) {
		t.Errorf("kept %v, usable %v", l.KeepsFormer(), l.Usable())
	}
	if err := l.Choose(); err != nil || l.Usable() != nil || !l.Doubtful() {
		t.Errorf("choose: %v, usable %v, doubtful %v", err, l.Usable(), l.Doubtful())
	}
	if got, err := os.ReadFile(d.Path); err != nil || string(got) != string(want) {
		t.Errorf("the former image is not back: %d bytes, %v", len(got), err)
	}
	must.OK(t, errors.Join(l.SetAside([]bool{true}, false), l.BeginCopy("s", "a"), l.EndCopy("s")))
	if l.KeepsFormer() || l.Doubtful() {
		t.Errorf("after a whole copy: kept %v, doubtful %v", l.KeepsFormer(), l.Doubtful())
	}
}

// TestUndamagedImageStays: the images of the last host with undamaged disks outlive this copy and
// later ones.
func TestUndamagedImageStays(t *testing.T) {
	l, d := imageLayout(t, Raw)
	occupy(t, d)
	want, err := os.ReadFile(d.Path)
	must.OK(t, err)
	for i := range 2 {
		must.OK(t, errors.Join(l.SetAside([]bool{true}, false), os.WriteFile(d.Path, []byte("a copy with damage"), 0o600), l.BeginCopy("s", "a")))
		kept, err := l.KeepAside()
		if err := errors.Join(err, l.EndCopy("s")); err != nil || len(kept) != 1 || l.KeepsFormer() {
			t.Errorf("copy %d: kept %v, former images %v, %v", i, kept, l.KeepsFormer(), err)
		}
		if got, err := os.ReadFile(d.Path + ".undamaged"); err != nil || string(got) != string(want) {
			t.Errorf("copy %d: %d bytes are kept, %v", i, len(got), err)
		}
	}
}

// TestNoRoomForTheFormerImage: without room for both, nothing is overwritten.
func TestNoRoomForTheFormerImage(t *testing.T) {
	l, d := imageLayout(t, Raw)
	d.Path = filepath.Join(t.TempDir(), "fs", "image")
	smallFS(t, filepath.Dir(d.Path), "200k")
	occupy(t, d)
	if err := l.SetAside([]bool{true}, false); !errors.Is(err, ErrImage) || !strings.Contains(err.Error(), "make room") {
		t.Errorf("answered with: %v", err)
	}
	if blank, err := d.Blank(); blank || err != nil {
		t.Errorf("the image is gone: %v", err)
	}
}

// twoImages is a VM with a system disk, which it has used, and a data disk that is a link to a
// blank image.
func twoImages(t *testing.T, dir string) (l *Layout, holds func(i int, want byte)) {
	t.Helper()
	l = &Layout{Dir: filepath.Join(dir, "state"), Disks: []Disk{
		{Path: filepath.Join(dir, "system"), Format: Raw, Size: 1 << 20, Kind: Replicated},
		{Path: filepath.Join(dir, "data"), Format: Raw, Size: 1 << 20, Kind: Replicated},
	}}
	err := errors.Join(os.Mkdir(filepath.Join(dir, "other"), 0o700), os.Symlink("other/data", l.Disks[1].Path))
	for i, b := range []byte{1, 0} {
		err = errors.Join(err, os.WriteFile(l.Disks[i].Path, bytes.Repeat([]byte{b}, 1<<20), 0o600))
	}
	must.OK(t, err)
	return l, func(i int, want byte) {
		t.Helper()
		if b, err := os.ReadFile(l.Disks[i].Path); err != nil || len(b) != 1<<20 || b[0] != want {
			t.Errorf("disk %d has %d bytes of %v, want %d; %v", i, len(b), b[:min(len(b), 1)], want, err)
		}
	}
}

// halfCopy has another host's disks copied over those here, and the copy interrupted.
func (l *Layout) halfCopy(t *testing.T) {
	t.Helper()
	err := l.SetAside([]bool{false, false}, true)
	for i := range l.Disks {
		err = errors.Join(err, os.WriteFile(l.Disks[i].Path, bytes.Repeat([]byte{9}, 1<<20), 0o600))
	}
	must.OK(t, errors.Join(err, l.BeginCopy("s", "a")))
}

// TestFormerImagesTogether: a VM's former images are kept together, also those that are blank or
// behind a link. A VM can be started from them, even if an earlier attempt was interrupted, and all
// are gone when the copy is complete.
func TestFormerImagesTogether(t *testing.T) {
	dir := t.TempDir()
	l, holds := twoImages(t, dir)
	l.halfCopy(t)
	l.halfCopy(t) // one that is interrupted takes the place of no former image
	if !l.KeepsFormer() || !errors.Is(l.Usable(), ErrUnfinished) {
		t.Fatalf("kept %v, usable %v", l.KeepsFormer(), l.Usable())
	}
	for _, renames := range []int{0, 1, 2} {
		must.OK(t, l.update(true, func(g *Ledger) { g.Copying, g.Aside = "", true }))
		for i := range renames {
			must.OK(t, os.Rename(l.Disks[i].aside(), l.Disks[i].place()))
		}
		if !errors.Is(l.Usable(), ErrUnfinished) {
			t.Errorf("after %d renames the guest can be started: %v", renames, l.Usable())
		}
		if err := l.Choose(); err != nil || l.Usable() != nil {
			t.Errorf("after %d renames: %v, usable %v", renames, err, l.Usable())
		}
		holds(0, 1)
		holds(1, 0)
		l.halfCopy(t)
	}
	must.OK(t, l.EndCopy("s"))
	holds(0, 9)
	holds(1, 9)
	if to, err := os.Readlink(l.Disks[1].Path); err != nil || to != "other/data" {
		t.Errorf("the link leads to %q: %v", to, err)
	}
	for _, d := range []string{dir, filepath.Join(dir, "other")} {
		if left, err := filepath.Glob(filepath.Join(d, "*.former")); err != nil || len(left) > 0 {
			t.Errorf("left: %q, %v", left, err)
		}
	}
}

// TestThinDiskNeedsRoomForItsData: a disk that is larger than its file system can be set aside, and
// have snapshots.
func TestThinDiskNeedsRoomForItsData(t *testing.T) {
	l, d := imageLayout(t, Raw)
	occupy(t, d)
	d.Size = 1 << 60
	must.OK(t, spaces{}.take(l, filepath.Dir(d.Path), 1<<20))
	if err := (spaces{}).take(l, filepath.Dir(d.Path), 1<<59); err == nil {
		t.Error("a copy that does not fit is accepted")
	}
	must.OK(t, l.SetAside([]bool{true}, false))
}

// TestRoomForOneOfTwo: former images are kept if there is room for the copies of all disks, and
// else nothing is changed.
func TestRoomForOneOfTwo(t *testing.T) {
	dir := filepath.Join(t.TempDir(), "fs")
	smallFS(t, dir, "3600k") // two images have 2 MiB
	l, holds := twoImages(t, dir)
	if err := l.SetAside([]bool{false, false}, true); !errors.Is(err, ErrImage) || !strings.Contains(err.Error(), "make room") {
		t.Errorf("answered with: %v", err)
	}
	holds(0, 1)
	holds(1, 0)
	must.OK(t, l.Usable())
}

// TestHalfACopyIsNotKept: what an interrupted copy has left does not become a former image.
func TestHalfACopyIsNotKept(t *testing.T) {
	l, _ := twoImages(t, t.TempDir())
	must.OK(t, errors.Join(l.BeginCopy("s", "a"), l.SetAside([]bool{false, false}, true)))
	if l.KeepsFormer() || l.Choose() == nil {
		t.Error("a guest can be started from half a copy")
	}
}

// TestSparedImagesAreKept: a copy that has found damage on the other host before it wrote anything
// leaves the good images here.
func TestSparedImagesAreKept(t *testing.T) {
	l, _ := twoImages(t, t.TempDir())
	must.OK(t, errors.Join(l.BeginCopy("s", "a"), l.Spared("s"), l.SetAside([]bool{false, false}, true)))
	if kept, err := l.KeepAside(); err != nil || len(kept) != 2 {
		t.Errorf("kept: %q, %v", kept, err)
	}
}

func TestSparedCopyDoesNotFinishAnEarlierOne(t *testing.T) {
	l := &Layout{Dir: t.TempDir(), Disks: []Disk{{Path: filepath.Join(t.TempDir(), "disk"), Format: Raw, Kind: Replicated}}}
	must.OK(t, errors.Join(l.BeginCopy("s", "a"), l.BeginCopy("t", "a"), l.Spared("t")))
	if err := l.Usable(); !errors.Is(err, ErrUnfinished) {
		t.Errorf("a start from half a copy: %v", err)
	}
}
