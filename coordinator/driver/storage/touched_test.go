package storage

import (
	"errors"
	"os"
	"path/filepath"
	"testing"

	"colod/coordinator/config"
	"colod/coordinator/host/machine"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
)

// TestTouchedImages: images that somebody has changed while no QEMU had them are not offered as
// those that lack only the last changes.
func TestTouchedImages(t *testing.T) {
	dir := t.TempDir()
	path := filepath.Join(dir, "image")
	p := &config.Pair{Name: "g", Disks: []config.Disk{{Path: path, Format: "raw", Size: 1 << 20, Kind: "replicated"}}}
	l := machine.Disks(p, filepath.Join(dir, "state"))
	write := func(name, text string) {
		t.Helper()
		if err := os.WriteFile(name, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	replace := func() {
		t.Helper()
		write(path+".new", "an older copy")
		if err := os.Rename(path+".new", path); err != nil {
			t.Fatal(err)
		}
	}
	k := newTestPair().disks(t, l)
	offered := func() (base string) {
		t.Helper()
		if err := talkWith(t, k, "next", func(d *talker) {
			if err := d.listen(); err != nil {
				t.Error(err)
			}
			base = d.offer.Base
		}); err == nil {
			t.Error("a talk that was broken off came to its end")
		}
		return base
	}
	copied := func() {
		t.Helper()
		if err := errors.Join(l.BeginCopy("s", "a"), l.EndCopy("s")); err != nil {
			t.Fatal(err)
		}
	}
	copied()
	write(path, "data")
	inspect := func() {
		t.Helper()
		if err := k.inspect(false); err != nil {
			t.Fatal(err)
		}
	}
	if inspect(); offered() != "" {
		t.Error("images of which nothing was noted are offered as known ones")
	}
	for _, c := range []struct {
		name          string
		during, after func()
		ends          bool
		want          string
	}{
		{"the VM wrote", func() { write(path, "new data") }, func() {}, true, "s"},
		{"nobody saw the end", func() {}, func() {}, false, ""},
		{"the VM ended", func() {}, func() {}, true, "s"},
		{"written afterwards", func() {}, func() { write(path, "old data") }, true, ""},
		{"replaced afterwards", func() {}, replace, true, ""},
		{"replaced while the VM had the former file", replace, func() {}, true, ""},
		{"removed afterwards", func() {}, func() { os.Remove(path) }, true, ""},
	} {
		copied()
		k.Opened()
		c.during()
		if c.ends {
			k.Left()
		}
		c.after()
		inspect() // by a colod that was started again, or the same
		if got := offered(); got != c.want {
			t.Errorf("%s: offered %q, want %q", c.name, got, c.want)
		}
		k.Opened() // by a QEMU that ends before anything is copied
		k.Left()
		if inspect(); offered() != c.want {
			t.Errorf("%s, and then a session was lost before its copy began: the offer is not %q again", c.name, c.want)
		}
	}
}

// TestWorthOfImages: a VM that has run before is started from the images that it used here, and
// from no others without a person's word.
func TestWorthOfImages(t *testing.T) {
	dir := t.TempDir()
	path, state := filepath.Join(dir, "image"), filepath.Join(dir, "state")
	p := &config.Pair{Name: "g", Disks: []config.Disk{{Path: path, Format: "raw", Size: 1 << 20, Kind: "replicated"}}}
	colod := func() *Disks { return New(newTestPair().options(t, p, state)) }
	write := func(text string) {
		t.Helper()
		if err := errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.Rename(path+".new", path)); err != nil {
			t.Fatal(err)
		}
	}
	worth := func(want pair.Images) {
		t.Helper()
		if want.Lost != "" {
			want.Lost = path + want.Lost
		}
		if got := colod().Worth(true); got != want {
			t.Errorf("%+v, want %+v", got, want)
		}
	}
	const other = " is not the file that the VM used here last"
	worth(pair.Images{Lost: " does not exist", Useless: true})
	write("\x00\x00\x00")
	worth(pair.Images{Lost: " is empty"}) // as qemu-img create makes it; also for the second colod
	write("a backup")
	worth(pair.Images{Lost: other, Restored: true})
	colod().Opened()
	worth(pair.Images{})
	write("another backup")
	worth(pair.Images{Lost: other, Restored: true})

	// On a host that has had the VM, images without records are taken as they are.
	before := func(dirs ...string) {
		t.Helper()
		err := os.RemoveAll(state)
		for _, dir := range dirs {
			err = errors.Join(err, os.MkdirAll(filepath.Join(state, dir), 0o700))
		}
		if err != nil {
			t.Fatal(err)
		}
	}
	before("events", "reports/g")
	worth(pair.Images{})

	// A host that is new in the VM's list, and has had other VMs, does not know what lies there. A
	// copy of the VM's disk does not replace it.
	before("events", "reports/other")
	worth(pair.Images{Lost: other, Restored: true})
	if err := colod().BeforeLaunch(platform.Turn{}, true, false, false); err != nil {
		t.Fatal(err)
	}
	if b, err := os.ReadFile(path + ".former"); string(b) != "another backup" {
		t.Errorf("the unknown image is kept as %q, %v", b, err)
	}
}

// TestWorthOfAnAddedDisk: only a disk that the VM never had may be empty.
func TestWorthOfAnAddedDisk(t *testing.T) {
	dir := t.TempDir()
	colod := func(names ...string) *Disks {
		p := &config.Pair{Name: "g"}
		for _, name := range names {
			p.Disks = append(p.Disks, config.Disk{Path: filepath.Join(dir, name), Format: "raw", Size: 1 << 20, Kind: "replicated"})
		}
		return New(newTestPair().options(t, p, filepath.Join(dir, "state")))
	}
	write := func(name, text string) {
		t.Helper()
		path := filepath.Join(dir, name)
		if err := errors.Join(os.WriteFile(path+".new", []byte(text), 0o600), os.Rename(path+".new", path)); err != nil {
			t.Fatal(err)
		}
	}
	expect := func(lost string, names ...string) {
		t.Helper()
		if lost != "" {
			lost = filepath.Join(dir, lost)
		}
		if got := colod(names...).Worth(true).Lost; got != lost {
			t.Errorf("disks %q: %q, want %q", names, got, lost)
		}
	}
	write("system", "a system")
	colod("system").Opened()
	expect("data does not exist", "system", "data")
	write("data", "\x00")
	expect("", "system", "data")
	expect("data is empty", "data", "system")
	write("system", "\x00")
	expect("system is empty", "system", "data")

	write("system", "a system")
	write("data", "written by the guest")
	colod("system", "data").Opened()
	expect("", "system") // the last disk is removed
	expect("data is not the file that the VM used here last", "data")
	for _, names := range [][]string{{"system"}, {"system", "data", "more"}} {
		if strange := colod(names...).Book.ListStrange(); strange[0] {
			t.Errorf("with the disks %q a secondary does not know its first image", names)
		}
	}
	colod("system", "data").Opened()
	write("data", "\x00")
	expect("data is empty", "system", "data")
}
