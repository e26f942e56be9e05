package disk

import (
	"bytes"
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// withSaved is a VM of two disks with a snapshot. Each byte of an image says what it is.
func withSaved(t *testing.T) (*Layout, *Saved) {
	t.Helper()
	dir := t.TempDir()
	l := &Layout{Dir: filepath.Join(dir, "state"), Disks: []Disk{
		{Path: filepath.Join(dir, "one"), Format: Raw, Size: 1 << 20, Kind: Replicated},
		{Path: filepath.Join(dir, "link"), Format: Raw, Size: 1 << 20, Kind: Replicated},
	}}
	must.OK(t, os.Symlink("two", l.Disks[1].Path))
	s := &Saved{Format: 1, ID: "1", Name: "old", Time: time.Unix(1, 0)}
	for i := range l.Disks {
		if err := os.WriteFile(l.Disks[i].place(), bytes.Repeat([]byte("new"), 1<<20)[:1<<20], 0o640); err != nil && i == 0 {
			t.Fatal(err)
		}
		if i == 1 { // the link leads nowhere yet
			must.OK(t, os.WriteFile(filepath.Join(dir, "two"), bytes.Repeat([]byte("new"), 1<<20)[:1<<20], 0o640))
		}
		d := SavedDisk{Disk: i, Format: Raw, Size: 1 << 20, Bytes: 1 << 20}
		s.Disks = append(s.Disks, d)
	}
	must.OK(t, l.MayReceive(s))
	for i := range s.Disks {
		f, err := l.Receiving(s, &s.Disks[i])
		must.OK(t, err)
		_, err = f.Write(bytes.Repeat([]byte("old"), 1<<20)[:1<<20])
		must.OK(t, errors.Join(err, f.Close()))
	}
	must.OK(t, l.Keep(s))
	return l, s
}

func (l *Layout) begins(t *testing.T, want string) {
	t.Helper()
	for _, d := range l.Disks {
		if b, err := os.ReadFile(d.Path); err != nil || len(b) != 1<<20 || string(b[:3]) != want {
			t.Errorf("%s has %d bytes of %.3q, want %q; %v", d.Path, len(b), b, want, err)
		}
	}
}

func ready(t *testing.T, l *Layout, s *Saved, name string) *Rollback {
	t.Helper()
	r, err := l.PrepareRollback(t.Context(), s, Saved{Format: 1, ID: name, Name: name, Time: time.Now()}, func(int, int64, int64) {})
	must.OK(t, err)
	return r
}

// TestRollbackInterrupted: wherever a rollback ends, the VM has all its present disks or all those
// of the snapshot, and the others are kept.
func TestRollbackInterrupted(t *testing.T) {
	need.Programs(t, "qemu-img")
	for renames := range 5 {
		l, s := withSaved(t)
		r := ready(t, l, s, "kept")
		l.begins(t, "new")
		r.Stage = rollbackMoves
		must.OK(t, l.noteRollback(r))
		for i := range renames {
			m := r.Moves[i/2]
			from, to := m.Image, m.Saved
			if i%2 == 1 {
				from, to = m.Copy, m.Image
			}
			must.OK(t, os.MkdirAll(filepath.Dir(to), 0o700))
			must.OK(t, os.Rename(from, to))
		}
		if err := l.EndRollback(); err == nil {
			t.Errorf("after %d renames the rollback can be forgotten", renames)
		}
		if done, err := l.Resume(); err != nil || !done {
			t.Errorf("after %d renames: %v, %v", renames, done, err)
		}
		l.begins(t, "old")
		if done, err := l.Resume(); err != nil || done {
			t.Errorf("once more: %v, %v", done, err)
		}
		if err := l.EndRollback(); err != nil {
			t.Error(err)
		}
		kept, err := l.Find("kept")
		must.OK(t, err)
		ready(t, l, kept, "again")
		now, err := l.Unfinished()
		if err != nil || now == nil {
			t.Fatal(now, err)
		}
		must.OK(t, l.Exchange(t.Context(), now))
		l.begins(t, "new")
		if st, err := os.Stat(l.Disks[0].Path); err != nil || st.Mode().Perm() != 0o640 {
			t.Errorf("the mode of the image is %v; %v", st.Mode(), err)
		}
	}
}

// TestRollbackNotBegun: a rollback that has not ended the VM leaves nothing.
func TestRollbackNotBegun(t *testing.T) {
	need.Programs(t, "qemu-img")
	l, s := withSaved(t)
	ready(t, l, s, "kept")
	must.OK(t, l.EndRollback())
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if _, err := l.PrepareRollback(ctx, s, Saved{Name: "kept"}, nil); err == nil {
		t.Error("an interrupted rollback is ready")
	}
	l.begins(t, "new")
	left, err := filepath.Glob(filepath.Join(filepath.Dir(l.Disks[0].Path), "*.rollback"))
	if r, rerr := l.Unfinished(); r != nil || len(left) > 0 || errors.Join(err, rerr) != nil {
		t.Errorf("left: %+v, %q; %v", r, left, errors.Join(err, rerr))
	}
	must.OK(t, l.Delete(*s))
	if _, err := l.Find(s.Name); !errors.Is(err, ErrNoSaved) {
		t.Errorf("a deleted snapshot: %v", err)
	}
	if _, err := os.Stat(l.Disks[0].Path + ".snapshots"); err == nil {
		t.Error("the directory of the deleted snapshot is still there")
	}
}

// TestSavedNames: a name or a description of another host leads to no other files.
func TestSavedNames(t *testing.T) {
	l, s := withSaved(t)
	for _, name := range []string{"", "old", "../x", "a/b", ".json", "-x", "a b", "a\n"} {
		if err := l.MayBeNamed(name); err == nil {
			t.Errorf("%q can be a name", name)
		}
	}
	for _, change := range []func(*Saved){
		func(s *Saved) { s.ID = "../ledger" }, func(s *Saved) { s.Name = "../../x" }, func(s *Saved) { s.Disks[0].Disk = -1 },
		func(s *Saved) { s.Disks[0].Format = "raw/../x" }, func(s *Saved) { s.Format = 2 },
	} {
		bad := *s
		bad.Disks = append([]SavedDisk(nil), s.Disks...)
		if change(&bad); l.ValidSaved(&bad) == nil {
			t.Errorf("this is taken: %+v", bad)
		}
	}
	other := *s
	if other.ID = "2"; l.MayReceive(&other) == nil {
		t.Error("another snapshot of the same name is taken")
	}
}

// TestRollbackFormats: the VM keeps the format of its image, whatever that of the snapshot is.
func TestRollbackFormats(t *testing.T) {
	need.Programs(t, "qemu-img")
	for _, f := range [][2]string{{QCOW2, QCOW2}, {QCOW2, Raw}, {Raw, QCOW2}} { // of the image, and of the snapshot
		dir := t.TempDir()
		d := Disk{Path: filepath.Join(dir, "image"), Format: f[0], Size: 1 << 20, Kind: Replicated}
		l := &Layout{Dir: filepath.Join(dir, "state"), Disks: []Disk{d}}
		s := &Saved{Format: 1, ID: "1", Name: "old", Disks: []SavedDisk{{Format: f[1], Size: 1 << 20}}}
		must.OK(t, l.MayReceive(s))
		saved := part(l.savedFile("old", &s.Disks[0]))
		for path, format := range map[string]string{d.Path: f[0], saved: f[1]} {
			must.OK(t, l.create(t.Context(), path, 1<<20, "-f", format))
		}
		if out, err := exec.Command("qemu-io", "-f", f[1], "-c", "write -P 7 64k 64k", saved).CombinedOutput(); err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		must.OK(t, l.Keep(s))
		must.OK(t, l.Exchange(t.Context(), ready(t, l, s, "kept")))
		out, err := exec.Command("qemu-io", "-r", "-f", f[0], "-c", "read -P 7 64k 64k", "-c", "read -P 0 128k 64k", d.Path).CombinedOutput()
		if err != nil || bytes.Contains(out, []byte("failed")) {
			t.Errorf("image %s, snapshot %s: %v: %s", f[0], f[1], err, out)
		}
		if err := l.Check(t.Context(), false); err != nil {
			t.Error(err)
		}
	}
}

// TestRollbackInUse: images that a QEMU still has open stay in their place.
func TestRollbackInUse(t *testing.T) {
	need.Programs(t, "qemu-img")
	l, s := withSaved(t)
	r := ready(t, l, s, "kept")
	vm := exec.Command("qemu-io", "-f", "raw", l.Disks[0].Path)
	in, err := vm.StdinPipe()
	if err == nil {
		err = vm.Start()
	}
	must.OK(t, err)
	for l.Disks[0].checkLocks() == nil {
		time.Sleep(10 * time.Millisecond)
	}
	if err := l.Exchange(t.Context(), r); err == nil || !strings.Contains(err.Error(), "in use") {
		t.Errorf("answered with: %v", err)
	}
	l.begins(t, "new")
	must.OK(t, errors.Join(in.Close(), vm.Wait(), l.EndRollback()))
}

// TestRollbackWithBackingFile: an image that needs another file, whose name may be relative to its
// own, does not become a snapshot.
func TestRollbackWithBackingFile(t *testing.T) {
	need.Programs(t, "qemu-img")
	l, s := withSaved(t)
	d := &l.Disks[0]
	base := filepath.Join(filepath.Dir(d.Path), "base")
	err := errors.Join(os.Rename(d.Path, base), exec.Command("qemu-img", "create", "-f", QCOW2, "-b", "base", "-F", Raw, d.Path).Run())
	must.OK(t, err)
	d.Format = QCOW2
	_, err = l.PrepareRollback(t.Context(), s, Saved{Format: 1, ID: "kept", Name: "kept"}, func(int, int64, int64) {})
	if err == nil || !strings.Contains(err.Error(), "qemu-img rebase -f qcow2 -b '' "+d.Path) {
		t.Errorf("answered with: %v", err)
	}
}

// TestSavedInPart: a snapshot that cannot be noted leaves no images. One that was interrupted when
// its images got their names is listed, and can be deleted.
func TestSavedInPart(t *testing.T) {
	l, old := withSaved(t)
	images := func(name string) int {
		t.Helper()
		n := 0
		for i := range old.Disks {
			all, err := filepath.Glob(filepath.Join(l.Disks[i].place()+".snapshots", name+".*"))
			if n += len(all); err != nil {
				t.Fatal(err)
			}
		}
		return n
	}
	s := &Saved{Format: 1, ID: "2", Name: "next", Disks: old.Disks}
	for i := range s.Disks {
		must.OK(t, os.WriteFile(part(l.savedFile(s.Name, &s.Disks[i])), []byte("x"), 0o600))
	}
	if err := os.Mkdir(filepath.Join(l.savedDir(), "2.json"), 0o700); err != nil { // nothing can be written there
		t.Fatal(err)
	}
	if l.Keep(s) == nil {
		t.Error("it was noted")
	}
	l.Discard(s)
	if n := images("next"); n > 0 {
		t.Errorf("%d images that nobody knows are left", n)
	}
	must.OK(t, os.Remove(filepath.Join(l.savedDir(), "2.json")))
	must.OK(t, os.WriteFile(part(l.savedFile(s.Name, &s.Disks[0])), []byte("x"), 0o600))
	must.OK(t, os.MkdirAll(part(l.savedFile(s.Name, &s.Disks[1])), 0o700))
	if err := os.MkdirAll(filepath.Join(l.savedFile(s.Name, &s.Disks[1]), "x"), 0o700); err != nil { // a directory in the way
		t.Fatal(err)
	}
	if l.Keep(s) == nil {
		t.Error("one of its images has no name")
	}
	found, err := l.Find("next")
	if err != nil || images("next") == 0 {
		t.Fatal(images("next"), err)
	}
	must.OK(t, os.RemoveAll(l.savedFile(s.Name, &s.Disks[1])))
	l.Sweep()
	if err := l.Delete(*found); err != nil || images("next") > 0 {
		t.Errorf("deleted: %d images are left, %v", images("next"), err)
	}
}
