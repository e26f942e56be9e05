package vmimport

import (
	"os"
	"path/filepath"
	"strings"
	"syscall"
	"testing"

	"colod/internal/test/need"
)

// TestPlantedLink: the directory of the images belongs to the user that VMs run as. Nothing
// there makes root write to a file of the host.
func TestPlantedLink(t *testing.T) {
	need.Root(t)
	dir := images(t)
	web, err := Inspect(t.Context(), filepath.Join(dir, "data.raw"), "raw")
	if err != nil {
		t.Fatal(err)
	}
	victim := filepath.Join(dir, "victim")
	if err := os.WriteFile(victim, []byte("of the host"), 0o640); err != nil {
		t.Fatal(err)
	}
	to := filepath.Join(dir, "colod", "x.qcow2")
	if err := os.Mkdir(filepath.Dir(to), 0o755); err != nil {
		t.Fatal(err)
	}
	if err := os.Chown(filepath.Dir(to), 12345, 12345); err != nil {
		t.Fatal(err)
	}
	plant := func() {
		if err := os.Symlink(victim, to+".part"); err != nil {
			t.Fatal(err)
		}
	}
	plant()
	if err := Copy(t.Context(), web, to, nil); err == nil || !strings.Contains(err.Error(), "x.qcow2.part is a link") {
		t.Errorf("a link that was there: %v", err)
	}
	if err := os.Remove(to + ".part"); err != nil {
		t.Errorf("the link: %v", err)
	}
	planted := false
	err = Copy(t.Context(), web, to, func(float64) {
		if !planted {
			planted = true
			if err := os.Remove(to + ".part"); err != nil {
				t.Error(err)
			}
			plant()
		}
	})
	if err == nil || !strings.Contains(err.Error(), "somebody has replaced") || !planted {
		t.Errorf("a link that came meanwhile: %v", err)
	}
	st, err := os.Stat(victim)
	if err != nil {
		t.Fatal(err)
	}
	if b, _ := os.ReadFile(victim); string(b) != "of the host" || st.Sys().(*syscall.Stat_t).Uid != 0 || st.Mode().Perm() != 0o640 {
		t.Errorf("the file of the host has %d bytes, mode %v", len(b), st.Mode())
	}
}

// TestOwnerReads: nobody but its owner reads the copy of a disk, also if an import that was killed
// has left one that all may read.
func TestOwnerReads(t *testing.T) {
	need.Root(t)
	dir := images(t)
	web, err := Inspect(t.Context(), filepath.Join(dir, "data.raw"), "raw")
	if err != nil {
		t.Fatal(err)
	}
	for _, left := range []bool{false, true} {
		to := filepath.Join(t.TempDir(), "x.qcow2")
		if left {
			if err := os.WriteFile(to+".part", []byte("a part"), 0o644); err != nil {
				t.Fatal(err)
			}
		}
		if err := Copy(t.Context(), web, to, nil); err != nil {
			t.Fatal(err)
		}
		if st, err := os.Stat(to); err != nil || st.Mode().Perm() != 0o600 {
			t.Errorf("after a killed import %v: %v, %v", left, st.Mode(), err)
		}
	}
}

// TestNamedFiles: a VM with a raw disk can write a header that names a file of the host. Such a
// file gets to the disk only if a person has said that the image has a header, and then it is
// listed.
func TestNamedFiles(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	at := func(name string) string { return filepath.Join(dir, name) }
	secret := at("secret")
	qemu(t, "qemu-img", "create", "-q", "-f", "raw", secret, "4M")
	qemu(t, "qemu-img", "create", "-q", "-f", "qcow2", "-b", secret, "-F", "raw", at("backing.qcow2"))
	qemu(t, "qemu-img", "create", "-q", "-f", "qcow2", "-b", at("backing.qcow2"), "-F", "qcow2", at("two.qcow2"))
	qemu(t, "qemu-img", "create", "-q", "-f", "qcow2", "-o", "data_file="+secret, at("data.qcow2"), "4M")
	qemu(t, "qemu-img", "create", "-q", "-f", "vmdk", "-o", "subformat=monolithicFlat", at("web.vmdk"), "4M")
	text, err := os.ReadFile(at("web.vmdk"))
	if err != nil {
		t.Fatal(err)
	}
	if err := os.WriteFile(at("bad.vmdk"), []byte(strings.ReplaceAll(string(text), `"web-flat.vmdk"`, `"`+secret+`"`)), 0o600); err != nil {
		t.Fatal(err)
	}
	for name, format := range map[string]string{"backing.qcow2": "qcow2", "two.qcow2": "qcow2", "data.qcow2": "qcow2", "bad.vmdk": "vmdk"} {
		m := ForImage("web", at(name), "")
		if err := m.Fill(t.Context(), dir); err == nil || !strings.Contains(err.Error(), "--format "+format) || !strings.Contains(err.Error(), "names another file") {
			t.Errorf("%s, its format detected: %v", name, err)
		}
		m = ForImage("web", at(name), format)
		if err := m.Fill(t.Context(), dir); err != nil || !strings.Contains(strings.Join(m.Differs, "\n"), secret) {
			t.Errorf("%s, its format named: %v, what differs: %q", name, err, m.Differs)
		}
	}
	if _, err := Inspect(t.Context(), at("web.vmdk"), ""); err != nil {
		t.Errorf("a disk of VMware in two files: %v", err)
	}
}

// TestInnerSnapshots: those of an image stay behind, and are named.
func TestInnerSnapshots(t *testing.T) {
	need.Programs(t, "qemu-img")
	image := filepath.Join(t.TempDir(), "web.qcow2")
	qemu(t, "qemu-img", "create", "-q", "-f", "qcow2", image, "4M")
	qemu(t, "qemu-img", "snapshot", "-c", "before update", image)
	m := ForImage("web", image, "")
	if err := m.Fill(t.Context(), t.TempDir()); err != nil || !strings.Contains(strings.Join(m.Differs, "\n"), "before update") {
		t.Errorf("%v, what differs: %q", err, m.Differs)
	}
}

// TestInterruptedCopies: what is left when the host fails before the VM runs from its copies is
// no disk of a VM, and makes room for the next attempt.
func TestInterruptedCopies(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := images(t)
	machine := func() *Machine {
		t.Helper()
		m := ForImage("web", filepath.Join(dir, "web.qcow2"), "qcow2")
		if err := m.Fill(t.Context(), filepath.Join(dir, "colod")); err != nil {
			t.Fatal(err)
		}
		return m
	}
	silent := func(Disk, float64) {}
	first := machine()
	if err := first.BeginCopies(t.Context(), silent); err != nil {
		t.Fatal(err)
	}
	path := first.Disks[0].Path
	if _, err := os.Lstat(path); !os.IsNotExist(err) {
		t.Errorf("the copy looks like the disk of a guest before it is one: %v", err)
	}
	if n := machine().Left(); n != 0 {
		t.Errorf("%d bytes count as left of an import that goes on", n)
	}
	if err := machine().CopyDisks(t.Context(), silent); err == nil || !strings.Contains(err.Error(), "is being written by another import") {
		t.Errorf("a second import: %v", err)
	}
	first.copies[0].file.Close() // as the end of the process does
	next := machine()
	if next.Left() == 0 {
		t.Error("what is left is not found")
	}
	if err := next.CopyDisks(t.Context(), silent); err != nil {
		t.Fatal(err)
	}
	qemu(t, "qemu-img", "compare", filepath.Join(dir, "web.qcow2"), path)
	if names, _ := filepath.Glob(path + "*"); len(names) != 1 {
		t.Errorf("there are %q", names)
	}
	if err := next.Forget(); err != nil {
		t.Error(err)
	}
	if _, err := os.Lstat(path); !os.IsNotExist(err) {
		t.Errorf("a copy that is not wanted: %v", err)
	}
}
