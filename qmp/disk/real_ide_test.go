package disk

import (
	"bytes"
	"os"
	"os/exec"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp"
)

// TestRealIDE: a VM without drivers of virtio keeps running through takeovers in both directions.
// It uses an IDE disk and an e1000e network card all the time, and each checkpoint comes in the
// middle of that. See testdata/devices.s.
func TestRealIDE(t *testing.T) {
	hosts := []*host{newHost(t, "a", Raw), newHost(t, "b", Raw)}
	for _, h := range hosts {
		h.layout.Bus = IDE
		h.devices = []string{"-netdev", "hubport,id=n0,hubid=0", "-device", "e1000e,netdev=n0,addr=03.0,romfile="}
	}
	p, s := hosts[0], hosts[1]
	p.makeImages()
	p.boots("testdata/devices.s")
	p.launch(false)
	p.goesOn()
	for range 2 {
		x := protect(t, p, s)
		for range 10 {
			x.checkpoint()
			time.Sleep(50 * time.Millisecond)
		}
		p.goesOn()
		p.end()
		x.takeOver()
		x.committed()
		s.goesOn()
		p, s = s, p
	}
}

// boots writes a boot sector, and what is behind it, to the host's first disk.
func (h *host) boots(source string) {
	h.t.Helper()
	object, code := filepath.Join(h.dir, "boot.o"), filepath.Join(h.dir, "boot")
	for _, command := range [][]string{
		{"as", "--32", "-o", object, source},
		{"ld", "-m", "elf_i386", "-e", "0x7c00", "-Ttext", "0x7c00", "--oformat", "binary", "-o", code, object},
		{"dd", "if=" + code, "of=" + h.layout.Disks[0].Path, "conv=notrunc"},
	} {
		if out, err := exec.Command(command[0], command[1:]...).CombinedOutput(); err != nil {
			h.t.Fatalf("%v: %v: %s", command, err, out)
		}
	}
}

// goesOn waits until the VM has printed more, and checks all that it has printed.
func (h *host) goesOn() {
	h.t.Helper()
	said := func() []byte {
		b, err := os.ReadFile(filepath.Join(h.qemu.RunDir(), qmp.FileConsole))
		must.OK(h.t, err)
		return b
	}
	was := len(said())
	for end := time.Now().Add(2 * time.Minute); len(said()) < was+3; time.Sleep(50 * time.Millisecond) {
		if time.Now().After(end) {
			h.t.Fatalf("%s: the guest stands still after %q", h.name, said())
		}
	}
	if all := said(); bytes.ContainsFunc(all, func(r rune) bool { return r != '.' }) {
		h.t.Errorf("%s: the guest says %q", h.name, all)
	}
}
