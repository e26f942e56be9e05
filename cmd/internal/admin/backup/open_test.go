package backup

import (
	"bytes"
	"crypto/rand"
	"encoding/binary"
	"errors"
	"io"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/util/sparse"
	"colod/internal/vmid"
)

func checked(t *testing.T, path string) (*Backup, error) {
	t.Helper()
	b, err := Open(path, "web1")
	if err != nil {
		return nil, err
	}
	return b, b.Check(t.Context(), func(*Disk, int64) {})
}

// restores checks a backup, and compares what a host would receive of it with want.
func restores(t *testing.T, path string, want []byte) *Backup {
	t.Helper()
	b, err := checked(t, path)
	if err != nil {
		t.Fatalf("%s: %v", path, err)
	}
	var sent bytes.Buffer
	must.OK(t, b.Send(t.Context(), &sent, func(*Disk, int64) {}))
	f, err := os.Create(filepath.Join(t.TempDir(), "raw"))
	must.OK(t, err)
	defer f.Close()
	must.OK(t, sparse.Receive(&sent, f, int64(len(want))))
	if got, err := io.ReadAll(f); err != nil || !bytes.Equal(got, want) {
		t.Errorf("%s is not restored as it was: %v", path, err)
	}
	return b
}

func refused(t *testing.T, path, why string) {
	t.Helper()
	if _, err := checked(t, path); err == nil || !strings.Contains(err.Error(), why) {
		t.Errorf("%s: %v, want %q", filepath.Base(path), err, why)
	}
}

// days are three disks, of which each differs from the others in another place.
func days() (monday, tuesday, sunday []byte) {
	monday = bytes.Repeat([]byte("m"), mib)
	return monday, slices.Concat(monday[:mib/2], bytes.Repeat([]byte("t"), mib/2)), bytes.Repeat([]byte("s"), mib)
}

func qemuImg(t *testing.T, args ...string) {
	t.Helper()
	need.Programs(t, "qemu-img")
	if out, err := exec.Command("qemu-img", args...).CombinedOutput(); err != nil {
		t.Fatalf("qemu-img %q: %v: %s", args, err, out)
	}
}

// TestReplacedBase: whatever happens to the name of a base, its increment keeps its content or is
// refused.
func TestReplacedBase(t *testing.T) {
	monday, tuesday, sunday := days()
	for _, place := range []string{"full/tuesday", "far/away/tuesday"} {
		dir := t.TempDir()
		base, increment, other := filepath.Join(dir, "full/web1"), filepath.Join(dir, place), filepath.Join(t.TempDir(), "other")
		must.OK(t, errors.Join(os.MkdirAll(filepath.Dir(base), 0o700), os.MkdirAll(filepath.Dir(increment), 0o700)))
		must.OK(t, backUp(t, Options{To: base}, monday))
		must.OK(t, backUp(t, Options{To: increment, Base: base}, tuesday))
		must.OK(t, backUp(t, Options{To: other}, sunday))
		if err := backUp(t, Options{To: base, Replace: true}, sunday); err == nil || !strings.Contains(err.Error(), "is the base of "+increment) {
			t.Fatalf("the base is replaced: %v", err)
		}

		must.OK(t, os.Rename(base, base+".1"))
		restores(t, increment, tuesday)
		must.OK(t, backUp(t, Options{To: base}, sunday))
		restores(t, increment, tuesday)
		raw := filepath.Join(t.TempDir(), "raw")
		must.OK(t, os.WriteFile(raw, tuesday, 0o600))
		qemuImg(t, "compare", "-f", "raw", "-F", "qcow2", raw, increment) // other tools get the same

		must.OK(t, os.Remove(base+".1"))
		refused(t, increment, "which is missing")
		if err := backUp(t, Options{To: base + ".1"}, sunday); err == nil {
			t.Error("a new backup has taken the name of a deleted base")
		}
		must.OK(t, os.Rename(other, base+".1"))
		refused(t, increment, "is not the backup from which")
		if err := backUp(t, Options{To: base + ".2", Base: increment}, sunday); err == nil {
			t.Error("a broken chain is accepted as a base")
		}
	}
}

// TestDamage: damage of a backup or of its base is found, also in backups without a manifest as far
// as their structure shows it.
func TestDamage(t *testing.T) {
	monday, tuesday, _ := days()
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	must.OK(t, backUp(t, Options{To: in("whole")}, monday))
	must.OK(t, backUp(t, Options{To: in("increment"), Base: in("whole")}, tuesday))
	must.OK(t, backUp(t, Options{To: in("compressed"), Compress: true}, monday))
	// A plain backup is the result of qemu-img convert. A marked one may be an increment.
	must.OK(t, errors.Join(os.WriteFile(in("monday"), monday, 0o600), os.WriteFile(in("tuesday"), tuesday, 0o600)))
	qemuImg(t, "convert", "-f", "raw", "-O", "qcow2", in("monday"), in("plain"))
	qemuImg(t, "create", "-u", "-f", "qcow2", "-b", "tuesday", "-F", "raw", in("marked"), "1M")
	qemuImg(t, "rebase", "-b", "plain", "-F", "qcow2", in("marked"))
	f, err := os.OpenFile(in("marked"), os.O_RDWR, 0)
	must.OK(t, err)
	must.OK(t, errors.Join(setMark(f, "disk 0 of web1"), f.Close()))
	if b := restores(t, in("plain"), monday); b.VM != "" || b.Disks[0].Disk != -1 || b.Disks[0].Verified {
		t.Errorf("%+v, %+v", b, b.Disks[0])
	}
	if b := restores(t, in("marked"), tuesday); b.VM != "web1" || b.Disks[0].Disk != 0 {
		t.Errorf("%+v, %+v", b, b.Disks[0])
	}

	cut := func(n int) func([]byte) []byte { return func(b []byte) []byte { return b[:len(b)-n] } }
	flip := func(b []byte) []byte { b[bytes.Index(b, monday[:4096])+7] ^= 1; return b }
	for _, c := range []struct {
		file, checked string
		damage        func([]byte) []byte
		want          string
	}{
		{"whole", "whole", flip, "checksum"},
		{"whole", "increment", flip, "one of its bases"},
		{"whole", "whole", cut(1), "not copied to its end"},
		{"whole", "increment", cut(mib), "whole is damaged"},
		{"whole", "whole", func(b []byte) []byte { return b[:0] }, "not in qcow2 format"},
		{"whole", "whole", func(b []byte) []byte { b[bytes.Index(b, []byte("colm"))+40] ^= 1; return b }, "description cannot be read"},
		{"whole", "whole", func(b []byte) []byte { b[79] |= 4; return b }, "data in another file"},
		{"compressed", "compressed", func(b []byte) []byte { return b[:5*blockSize+100] }, "compressed"},
		{"plain", "plain", cut(1), "not copied to its end"},
		{"plain", "marked", cut(mib / 2), "not copied to its end"},
		{"marked", "marked", cut(blockSize), "not copied to its end"},
	} {
		was, err := os.ReadFile(in(c.file))
		must.OK(t, err)
		must.OK(t, os.WriteFile(in(c.file), c.damage(bytes.Clone(was)), 0o600))
		refused(t, in(c.checked), c.want)
		must.OK(t, os.WriteFile(in(c.file), was, 0o600))
	}

	b := restores(t, in("whole"), monday)
	must.OK(t, backUp(t, Options{To: in("later")}, tuesday))
	must.OK(t, os.Rename(in("later"), in("whole")))
	if err := b.Send(t.Context(), io.Discard, func(*Disk, int64) {}); !errors.Is(err, errChanged) {
		t.Errorf("a file that was replaced after its check is sent: %v", err)
	}
	must.OK(t, os.Chtimes(in("marked"), time.Time{}, time.Now().Add(-time.Hour)))
	must.OK(t, os.Rename(in("whole"), in("plain")))
	refused(t, in("marked"), "is not the backup from which")
	qemuImg(t, "create", "-f", "qcow2", "-b", "monday", "-F", "raw", in("thief"))
	refused(t, in("thief"), "not in qcow2 format") // or any file of the host would get into a VM
}

// TestMachine: description and UEFI variables come back, also if they do not fit into the header.
func TestMachine(t *testing.T) {
	monday, _, _ := days()
	for _, random := range []int{kib, 256 * kib} {
		m := &api.BackupMachine{Config: `{"name":"web1"}`, Variables: bytes.Repeat([]byte{0xff}, 528*kib)}
		_, _ = rand.Read(m.Variables[:random])
		path := filepath.Join(t.TempDir(), "web1")
		must.OK(t, backUp(t, Options{To: path, machine: m}, monday))
		qemuImg(t, "check", path)
		b := restores(t, path, monday)
		if b.Machine == nil || b.Machine.Config != m.Config || !bytes.Equal(b.Machine.Variables, m.Variables) {
			t.Errorf("with %d random bytes, the machine has changed", random)
		}
	}
}

// fakeBackup writes empty images with the manifests of one backup of two disks.
func fakeBackup(t *testing.T, dir string, at time.Time, series bool) {
	t.Helper()
	fakeBackupOf(t, dir, at, series, newVM("ours"), nil)
}

func fakeBackupOf(t *testing.T, dir string, at time.Time, series bool, vm *vmid.VMIdentity, machine *api.BackupMachine) {
	t.Helper()
	must.OK(t, os.MkdirAll(dir, 0o700))
	id := rand.Text()
	for disk := range 2 {
		f, err := os.Create(filepath.Join(dir, imageName(&api.BackupSnapshot{Pair: "web1"}, api.BackupDisk{Disk: disk})))
		must.OK(t, err)
		_, err = f.Write(emptyHeader())
		m := &manifest{Format: 1, ID: id, VM: "web1", Time: at, Series: series, Disk: disk, Disks: []int{0, 1}, Identity: vm, Machine: machine}
		must.OK(t, errors.Join(err, writeManifest(f, m), f.Close()))
	}
}

func emptyHeader() []byte {
	head := make([]byte, headerSize)
	copy(head, "QFI\xfb\x00\x00\x00\x03")
	binary.BigEndian.PutUint64(head[24:], mib)
	binary.BigEndian.PutUint32(head[100:], 104)
	return head
}

// TestSeries: retention deletes only the oldest complete backups that colod has made and nothing
// needs.
func TestSeries(t *testing.T) {
	root := t.TempDir()
	day := func(n int) (string, time.Time) {
		at := time.Date(2026, 1, n, 2, 0, 0, 0, time.UTC)
		return filepath.Join(root, "web1", at.Format(seriesTime)), at
	}
	dir := func(n int) string { d, _ := day(n); return d }
	for n := 1; n <= 8; n++ {
		d, at := day(n)
		fakeBackup(t, d, at, n != 2) // somebody has put the second one there
	}
	disk := func(n, disk int) string {
		return filepath.Join(dir(n), imageName(&api.BackupSnapshot{Pair: "web1"}, api.BackupDisk{Disk: disk}))
	}
	qemuImg(t, "create", "-u", "-f", "qcow2", "-b", disk(3, 0), "-F", "qcow2", filepath.Join(root, "increment"), "1M")
	must.OK(t, noteDependent(disk(3, 0), filepath.Join(root, "increment")))
	must.OK(t, os.Rename(disk(7, 1), part(disk(7, 1))))                                     // the power was cut between the renames
	must.OK(t, errors.Join(os.Rename(disk(8, 0), part(disk(8, 0))), os.Remove(disk(8, 1)))) // it was killed

	if b, err := Open(root, "web1"); err != nil || b.Time.Day() != 7 || len(b.Disks) != 2 {
		t.Errorf("the newest backup: %+v, %v", b, err)
	}
	must.OK(t, os.WriteFile(filepath.Join(dir(8), writerPrefix+"ours"), nil, 0o600))
	sweepSeries(filepath.Join(root, "web1"), Owner{Identity: newVM("ours")})
	deleted, err := pruneSeries(dir(7), Owner{Identity: newVM("ours")}, 3, t.TempDir())
	must.OK(t, err)
	if want := []string{dir(1), dir(4)}; !slices.Equal(deleted, want) {
		t.Errorf("deleted %q, want %q", deleted, want)
	}
	if left, want := memberDirs(filepath.Join(root, "web1")), []string{dir(2), dir(3), dir(5), dir(6), dir(7)}; !slices.Equal(left, want) {
		t.Errorf("left %q, want %q", left, want)
	}
	must.OK(t, os.Rename(disk(5, 1), disk(6, 1)))
	if _, err := Open(dir(6), "web1"); err == nil || !strings.Contains(err.Error(), "whose disk 1 is missing") {
		t.Errorf("disks of two backups: %v", err)
	}
}

// TestNewest: neither a backup that was made by hand nor damage makes a series give an older one.
func TestNewest(t *testing.T) {
	root := t.TempDir()
	series := filepath.Join(root, "web1")
	day := func(n int) time.Time { return time.Date(2026, 1, n, 2, 0, 0, 0, time.UTC) }
	dir := func(n int) string { return filepath.Join(series, day(n).Format(seriesTime)) }
	expect := func(path string, n int) {
		t.Helper()
		if b, err := Open(path, "web1"); err != nil || b.Time.Day() != n {
			t.Errorf("%s: %+v, %v; want day %d", path, b, err, n)
		}
	}
	fakeBackup(t, dir(2), day(2), true)
	fakeBackup(t, dir(3), day(3), true)
	must.OK(t, os.WriteFile(filepath.Join(root, "db1-disk0.qcow2"), emptyHeader(), 0o600))
	expect(root, 3)
	fakeBackup(t, series, day(4), false)
	expect(series, 4)
	fakeBackup(t, series, day(1), false)
	expect(series, 3)

	for name, damage := range map[string]func(string) error{
		"deleted": os.Remove,
		"emptied": func(path string) error { return os.Truncate(path, 0) },
		"cut":     func(path string) error { return os.Truncate(path, 120) },
	} {
		for _, image := range []string{"web1-disk0.qcow2", "web1-disk1.qcow2"} {
			fakeBackup(t, dir(3), day(3), true)
			must.OK(t, damage(filepath.Join(dir(3), image)))
			if _, err := Open(root, "web1"); err == nil || !strings.Contains(err.Error(), "such as "+dir(2)) {
				t.Errorf("%s was %s: %v", image, name, err)
			}
		}
	}
	expect(dir(2), 2)
}

// TestDigest: the checksum is a stored format, and does not depend on how the content is cut.
func TestDigest(t *testing.T) {
	disk := make([]byte, 3*blockSize+512)
	disk[5], disk[len(disk)-1] = 1, 2
	for _, step := range []int{512, 4096 + 512, len(disk)} {
		d := newDigester(int64(len(disk)), func(int64, []byte) error { return nil })
		for off := 0; off < len(disk); off += step {
			if piece := disk[off:min(off+step, len(disk))]; step != 512 || slices.Max(piece) != 0 {
				must.OK(t, d.fill(bytes.NewReader(piece), int64(off), int64(len(piece))))
			}
		}
		if sum, err := d.sum(); err != nil || sum != "879fc000f93ccedc3064e9633156b11f96b3ecc7462c3aa467aa6f1b416c8b0a" {
			t.Errorf("in pieces of %d bytes: %s, %v", step, sum, err)
		}
	}
}

// FuzzLayer: whoever can write to the place of backups may have changed one.
func FuzzLayer(f *testing.F) {
	file, err := os.Create(filepath.Join(f.TempDir(), "image"))
	must.OK(f, err)
	defer file.Close()
	_, err = file.Write(emptyHeader())
	must.OK(f, errors.Join(err, writeManifest(file, &manifest{Format: 1, ID: "1", Disks: []int{0}})))
	seed, err := os.ReadFile(file.Name())
	must.OK(f, err)
	f.Add(seed[:512])
	f.Fuzz(func(t *testing.T, image []byte) {
		l := &layer{path: "/nowhere/image"}
		if l.parse(bytes.NewReader(image)) == nil && l.size <= 0 {
			t.Errorf("size %d", l.size)
		}
	})
}

// FuzzSink: a crafted image may take qemu-img over.
func FuzzSink(f *testing.F) {
	f.Add([]byte("\x00\x00\x00\x01IHAVEOPT\x00\x00\x00\x01\x00\x00\x00\x00" +
		"\x25\x60\x95\x13\x00\x00\x00\x01cookie..\x00\x00\x00\x00\x00\x00\xff\xff\x00\x00\x00\x02ab"))
	f.Fuzz(func(t *testing.T, sent []byte) {
		d := newDigester(mib, func(off int64, block []byte) error {
			if off < 0 || off+int64(len(block)) > mib {
				t.Errorf("%d bytes at %d", len(block), off)
			}
			return nil
		})
		_ = serveSink(struct {
			io.Reader
			io.Writer
		}{bytes.NewReader(sent), io.Discard}, &d.blockCutter)
		_, _ = d.sum()
	})
}
