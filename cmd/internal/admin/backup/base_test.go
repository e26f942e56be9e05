package backup

import (
	"bytes"
	"context"
	"crypto/rand"
	"encoding/json"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/cmd/internal/admin/vmimport"
	"colod/coordinator/api"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

const kib, mib = 1 << 10, 1 << 20

// offer serves a raw disk as a VM's host does, until the end of the returned function.
func offer(t *testing.T, disk string) (source export, end func()) {
	t.Helper()
	need.Programs(t, "qemu-nbd")
	sock := filepath.Join(t.TempDir(), "s")
	cmd := exec.Command("qemu-nbd", "-r", "-t", "-f", "raw", "-k", sock, "-x", "disk", disk)
	must.OK(t, cmd.Start())
	end = func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }
	t.Cleanup(end)
	must.Come(t, "the server of the disk", func() bool {
		c, err := net.Dial("unix", sock)
		if err == nil {
			c.Close()
		}
		return err == nil
	})
	return export{sock, "disk"}, end
}

// backUp writes a backup as Take does once colod has taken the snapshot.
func backUp(t *testing.T, o Options, disk []byte) error {
	t.Helper()
	raw := filepath.Join(t.TempDir(), "disk")
	must.OK(t, os.WriteFile(raw, disk, 0o600))
	source, end := offer(t, raw)
	defer end()
	s := &api.BackupSnapshot{Pair: "web1", Disks: []api.BackupDisk{{Size: int64(len(disk))}}}
	o.id, s.Time = rand.Text(), time.Now()
	bases, err := o.bases(t.Context(), s, []string{o.To})
	if err != nil {
		return err
	}
	nobody := api.NewClient(filepath.Join(t.TempDir(), "none")) // is told of the progress
	if err := o.writeDisk(t.Context(), nobody, s, s.Disks[0], source, o.To, bases[0]); err != nil {
		return err
	}
	if bases[0] != nil {
		must.OK(t, noteDependent(bases[0].Path, canonical(o.To)))
	}
	return os.Rename(part(o.To), o.To)
}

// stored is how much data and how many zeros an image holds itself, in bytes.
func stored(t *testing.T, path string) (data, zeros int64) {
	t.Helper()
	out, err := exec.Command("qemu-img", "map", "--output=json", "-f", "qcow2", path).Output()
	must.OK(t, err)
	var parts []struct {
		Length  int64 `json:"length"`
		Depth   int   `json:"depth"`
		Data    bool  `json:"data"`
		Present bool  `json:"present"`
	}
	must.OK(t, json.Unmarshal(out, &parts))
	for _, p := range parts {
		switch {
		case p.Depth > 0:
		case p.Data:
			data += p.Length
		case p.Present:
			zeros += p.Length
		}
	}
	return data, zeros
}

// TestIncrements: each backup of a week holds what differs from the one before, in whole clusters,
// and reads as the disk did on its day, also in another directory.
func TestIncrements(t *testing.T) {
	fill := func(disk []byte, v byte, at, n int) { copy(disk[at:], bytes.Repeat([]byte{v}, n)) }
	disk := make([]byte, 8*mib+512) // the last cluster is not whole
	fill(disk, 1, 0, 4*mib)
	fill(disk, 2, 8*mib, 512)
	week := []struct {
		name        string
		change      func()
		compress    bool
		data, zeros int64
	}{
		{"0 whole", func() {}, false, 4*mib + 512, 0},
		{"1 a sector, another one across two clusters, and the end", func() {
			fill(disk, 3, mib+4096, 512)
			fill(disk, 3, 2*mib-256, 512)
			fill(disk, 4, 8*mib+256, 256)
		}, false, 3*64*kib + 512, 0},
		{"2 zeros in place of data", func() { fill(disk, 0, 2*mib, mib); fill(disk, 0, 512*kib, 4096) }, false, 64 * kib, mib},
		{"3 enlarged, with data in the new part", func() { disk = append(disk, make([]byte, 4*mib)...); fill(disk, 5, 10*mib, 64*kib) }, false, 64 * kib, 0},
		{"4 at 12:30, back to what the first one has", func() { fill(disk, 1, mib, 64*kib); fill(disk, 1, 2*mib, mib) }, false, mib + 64*kib, 0},
		{"5 compressed", func() { fill(disk, 6, 3*mib, 128*kib); fill(disk, 0, 0, 64*kib) }, true, 128 * kib, 64*kib + 512},
		{"6 set back to before it was enlarged", func() { disk = disk[:8*mib+512] }, false, 0, 0},
		{"7 enlarged again: what was behind the end is gone", func() { disk = append(disk, make([]byte, 4*mib)...) }, false, 0, 0},
	}
	dir := filepath.Join(t.TempDir(), "week")
	must.OK(t, os.Mkdir(dir, 0o700))
	var was [][]byte
	base := ""
	for _, day := range week {
		day.change()
		was = append(was, bytes.Clone(disk))
		o := Options{To: filepath.Join(dir, day.name), Base: base, Compress: day.compress, NoCheck: true}
		if err := backUp(t, o, disk); err != nil {
			t.Fatalf("%s: %v", day.name, err)
		}
		if data, zeros := stored(t, o.To); data != day.data || zeros != day.zeros {
			t.Errorf("%s: the image holds %d bytes of data and %d of zeros, want %d and %d", day.name, data, zeros, day.data, day.zeros)
		}
		base = o.To
	}
	moved := filepath.Join(t.TempDir(), "moved")
	must.OK(t, os.Rename(dir, moved))
	in := func(day int) string { return filepath.Join(moved, week[day].name) }
	tool := func(args ...string) {
		t.Helper()
		if out, err := exec.Command("qemu-img", args...).CombinedOutput(); err != nil {
			t.Fatalf("qemu-img %q: %v: %s", args, err, out)
		}
	}
	asItWas := func(when string, days ...int) {
		t.Helper()
		raw := filepath.Join(t.TempDir(), "restored")
		for _, day := range days {
			tool("convert", "-O", "raw", in(day), raw)
			if got, err := os.ReadFile(raw); err != nil || !bytes.Equal(got, was[day]) {
				t.Errorf("%s %q is not restored as it was: %v", when, week[day].name, err)
			}
		}
	}
	asItWas("after a move,", 0, 1, 2, 3, 4, 5, 6, 7)
	for day := range week {
		restores(t, in(day), was[day])
	}
	// Ways to get rid of backups that are not needed any more. The last one is that of the manual.
	tool("commit", "-d", in(1))
	must.OK(t, os.Rename(in(0), in(1)))
	tool("rebase", "-b", week[2].name, "-F", "qcow2", in(4))
	must.OK(t, os.Remove(in(3)))
	asItWas("without the first and the fourth,", 1, 2, 4, 5, 6, 7)
	for _, day := range []int{2, 4, 7} {
		restores(t, in(day), was[day])
	}
	tool("rebase", "-b", "", in(6))
	must.OK(t, os.Remove(in(5)))
	restores(t, in(6), was[6])
	restores(t, in(7), was[7])
}

// TestBases: what cannot be a base is refused, and says why; so is a name that an earlier backup
// needs.
func TestBases(t *testing.T) {
	dir := t.TempDir()
	in := func(name string) string { return filepath.Join(dir, name) }
	must.OK(t, os.Mkdir(in("several"), 0o700))
	disk := bytes.Repeat([]byte{1}, mib)
	must.OK(t, os.Mkdir(in("later"), 0o700))
	for _, o := range []Options{
		{To: in("monday")}, {To: in("tuesday"), Base: in("monday")},
		{To: in("several/web1-disk0.qcow2")}, {To: in("later/web1-disk0.qcow2"), Base: in("several")},
	} {
		must.OK(t, backUp(t, o, disk))
	}
	whole, err := os.ReadFile(in("monday"))
	must.OK(t, err)
	must.OK(t, os.WriteFile(in("cut off"), whole[:len(whole)/2], 0o600))
	must.OK(t, os.WriteFile(in("raw"), disk, 0o600))
	must.OK(t, os.Symlink("tuesday", in("latest")))
	if out, err := exec.Command("qemu-img", "create", "-f", "qcow2", in("unmarked"), "1M").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	for _, c := range []struct {
		to, base, vm string
		disks        []int
		want         string // part of the error; else the last part of the base's path
	}{
		{"new", "monday", "web1", []int{0}, "monday"},
		{"new", "latest", "web1", []int{0}, "tuesday"},
		{"new", "several", "web1", []int{0}, "web1-disk0.qcow2"},
		{"new", "unmarked", "web1", []int{0}, "unmarked"},
		{"new", "monday", "web2", []int{0}, "is a backup of disk 0 of web1, not of disk 0 of web2"},
		{"new", "monday", "web1", []int{1}, "not of disk 1 of web1"},
		{"new", "gone", "web1", []int{0}, "no such file"},
		{"new", "cut off", "web1", []int{0}, "is damaged"},
		{"new", "raw", "web1", []int{0}, "not in qcow2 format"},
		{"new", "monday", "web1", []int{0, 1}, "name the directory of an earlier backup"},
		{"new", "several", "web1", []int{0, 1}, "web1-disk1.qcow2 does not exist"},
		{"tuesday", "tuesday", "web1", []int{0}, "tuesday is the base, or the base needs it"},
		{"monday", "tuesday", "web1", []int{0}, "monday is the base, or the base needs it"},
		{"monday", "", "web1", []int{0}, "monday is the base of " + in("tuesday")},
		{"tuesday", "", "web1", []int{0}, ""},
		{"several/web1-disk0.qcow2", "", "web1", []int{0}, "is the base of " + in("later/web1-disk0.qcow2")},
	} {
		o := Options{To: in(c.to), Replace: true, dir: strings.Contains(c.to, "/")}
		if c.base != "" {
			o.Base = in(c.base)
		}
		s, paths := &api.BackupSnapshot{Pair: c.vm}, []string{}
		for _, d := range c.disks {
			s.Disks, paths = append(s.Disks, api.BackupDisk{Disk: d}), append(paths, o.To)
		}
		got, err := o.bases(t.Context(), s, paths)
		said := fmt.Sprint(err)
		if err == nil && got[0] != nil {
			said = filepath.Base(got[0].Path)
		} else if err == nil {
			said = ""
		}
		if said != c.want && (err == nil || !strings.Contains(said, c.want)) {
			t.Errorf("to %s, base %s, disks %v of %s: %q, want %q", c.to, c.base, c.disks, c.vm, said, c.want)
		}
	}
}

// TestMark: QEMU keeps the mark when it writes the header anew, and changes nothing else for it.
func TestMark(t *testing.T) {
	need.Programs(t, "qemu-img")
	path := filepath.Join(t.TempDir(), "vm.qcow2")
	f, err := os.OpenFile(path, os.O_RDWR|os.O_CREATE, 0o600)
	must.OK(t, err)
	defer f.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must.OK(t, vmimport.WorkOn(ctx, f, nil, nil, "create", "-q", "-u", "-f", "qcow2", "-b", "old", "-F", "raw", vmimport.Output, "1M"))
	must.OK(t, setMark(f, "disk 0 of web1"))
	for _, base := range []string{"old", "another"} {
		out, err := exec.Command("qemu-img", "info", "-f", "qcow2", path).CombinedOutput()
		if err != nil || !strings.Contains(string(out), "backing file: "+base) || markOf(path) != "disk 0 of web1" {
			t.Errorf("mark %q, %v: %s", markOf(path), err, out)
		}
		must.OK(t, vmimport.WorkOn(ctx, f, nil, nil, "rebase", "-u", "-f", "qcow2", "-b", "another", "-F", "raw", vmimport.Output))
	}
}
