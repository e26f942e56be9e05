package qmp

import (
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// writeOverlay makes path a qcow2 image that names a backing file.
func writeOverlay(t *testing.T, path, backing, format string) {
	t.Helper()
	need.Programs(t, "qemu-img")
	if out, err := exec.Command("qemu-img", "create", "-q", "-u", "-f", "qcow2", "-b", backing, "-F", format, path, "1M").CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
}

// TestVMWrittenHeader: a qcow2 header opens nothing in a file whose first bytes the VM writes.
func TestVMWrittenHeader(t *testing.T) {
	dir := t.TempDir()
	own, key, top := filepath.Join(dir, "own"), filepath.Join(dir, "key"), filepath.Join(dir, "top.qcow2")
	must.OK(t, os.WriteFile(key, []byte("x"), 0o600))
	writeOverlay(t, own, key, "raw")
	writeOverlay(t, top, own, "raw")
	opens := func(args ...string) bool {
		c := QEMUConfig{RunDir: filepath.Join(dir, "run")}
		s, _ := c.cellSpec(append([]string{"/usr/bin/qemu-system-x86_64"}, args...))
		return slices.Contains(s.Read, key)
	}
	for _, args := range [][]string{
		{"-drive", "format=raw,file=" + own},
		{"-drive", "if=pflash,format=raw,file=" + own},
		{"-blockdev", "driver=raw,node-name=d,file.driver=file,file.filename=" + own},
		{"-blockdev", `{"driver":"raw","file":{"driver":"file","filename":"` + own + `"}}`},
		{"-drive", "format=qcow2,file=" + top},
		{"-serial", "file:" + own},
		{"-chardev", "file,id=log,path=" + own},
		{"-object", "memory-backend-file,id=m,size=1M,mem-path=" + own},
	} {
		if opens(args...) {
			t.Errorf("%q opens the file that the guest has named", args)
		}
	}
	if !opens("-blockdev", `{"driver":"qcow2","file":{"driver":"file","filename":"`+own+`"}}`) {
		t.Error("a qcow2 image does not get its backing file")
	}
}

// TestBackingList: an image keeps the backing files with which it came, and its QEMU cannot add
// one.
func TestBackingList(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir, err := filepath.EvalSymlinks(t.TempDir())
	must.OK(t, err)
	at := func(name string) string { return filepath.Join(dir, name) }
	for _, name := range []string{"base", "key"} {
		must.OK(t, os.WriteFile(at(name), []byte("x"), 0o600))
	}
	c := QEMUConfig{RunDir: at("run"), Backing: BackingList(at("state/backing"))}
	opened := func(image string) []string {
		s, _ := c.cellSpec([]string{"/usr/bin/qemu-system-x86_64", "-drive", "format=qcow2,file=" + at(image)})
		return slices.DeleteFunc(s.Read, func(p string) bool { return !within(p, dir) })
	}
	writeOverlay(t, at("middle"), "base", "raw")
	writeOverlay(t, at("layered"), "middle", "qcow2")
	must.OK(t, exec.Command("qemu-img", "create", "-q", "-f", "qcow2", at("plain"), "1M").Run())
	for range 2 {
		if got := opened("layered"); !slices.Equal(got, []string{at("middle"), at("base")}) || len(opened("plain")) > 0 {
			t.Fatalf("opened %q", got)
		}
	}
	for _, image := range []string{"plain", "layered"} {
		writeOverlay(t, at(image), at("key"), "raw")
		if got := opened(image); len(got) > 0 {
			t.Errorf("%s with a changed header opens %q", image, got)
		}
		_, err := c.Backing.Allowed(at(image), nil)
		if err == nil {
			t.Fatalf("%s: no error", image)
		}
		_, cure, _ := strings.Cut(err.Error(), "delete ")
		must.OK(t, os.Remove(strings.Fields(cure)[0]))
		if got := opened(image); !slices.Equal(got, []string{at("key")}) {
			t.Errorf("%s opens %q after the cure", image, got)
		}
	}
}

// TestLayerOnVMDK: QEMU runs on a layer over a disk of VMware in several files, as colod lab up
// --image makes one.
func TestLayerOnVMDK(t *testing.T) {
	cfg := testConfig(t, "layer")
	dir := t.TempDir()
	for _, args := range []string{
		"-f vmdk -o subformat=monolithicFlat web.vmdk 1M",
		"-f vmdk -o subformat=twoGbMaxExtentSparse -b web.vmdk -F vmdk web-000001.vmdk",
		"-f qcow2 -b web-000001.vmdk -F vmdk layer.qcow2",
	} {
		cmd := exec.Command("qemu-img", append([]string{"create"}, strings.Fields(args)...)...)
		cmd.Dir = dir
		must.OK(t, cmd.Run())
	}
	cfg.Backing = BackingList(filepath.Join(dir, "backing"))
	cfg.Args = []string{"-blockdev", `{"driver":"qcow2","node-name":"d","file":{"driver":"file","filename":"` + dir + `/layer.qcow2"}}`}
	if how, why := launch(t, cfg, false).Confined(); how != "yes" {
		t.Errorf("confined: %s, %s", how, why)
	}
}
