package qmp

import (
	"bytes"
	"encoding/binary"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp/relay"
)

const flashSizes = 64 << 10 // of each of the two files of the test's firmware, in bytes

// countingFirmware is firmware that counts, in the first byte of its variables.
func countingFirmware() []byte {
	const start, gdtr, gdt = 0xf000, 0xf100, 0xf110
	rom := bytes.Repeat([]byte{0xff}, flashSizes)
	copy(rom[0xfff0:], []byte{0xe9, 0x0d, 0xf0}) // where a processor begins: jmp start
	copy(rom[start:], []byte{
		0xfa,                                                 // cli
		0x2e, 0x66, 0x0f, 0x01, 0x16, gdtr & 0xff, gdtr >> 8, // lgdt cs:[gdtr]
		0x0f, 0x20, 0xc0, 0x0c, 0x01, 0x0f, 0x22, 0xc0, // cr0 |= 1, for segments of 4 GiB
		0xb8, 0x08, 0x00, 0x8e, 0xd8, // ds = 8
		0x66, 0xbb, 0x00, 0x00, 0xfe, 0xff, // ebx = 4 GiB - 128 KiB, where the variables are
		0xfe, 0xc2, // again: inc dl
		0x67, 0xc6, 0x03, 0x40, 0x67, 0x88, 0x13, 0x67, 0xc6, 0x03, 0xff, // program a byte (Intel's command set): 40, dl; ff to read
		0x66, 0xb9, 0x00, 0x00, 0x02, 0x00, 0x67, 0xe2, 0xfd, // ecx = 20000h; loop
		0xeb, 0xe8, // jmp again
	})
	binary.LittleEndian.PutUint16(rom[gdtr:], 15)
	binary.LittleEndian.PutUint32(rom[gdtr+2:], 0xffff0000+gdt)
	copy(rom[gdt:], []byte{0, 0, 0, 0, 0, 0, 0, 0, 0xff, 0xff, 0, 0, 0, 0x93, 0xcf, 0})
	return rom
}

// TestRealVariables: the secondary's host has the UEFI variables that the VM had at the last
// checkpoint and those that it writes after a takeover, and a VM that starts there again reads
// them.
func TestRealVariables(t *testing.T) {
	ctx := testContext(t, 2*time.Minute)
	dir := t.TempDir()
	entry := []byte("Boot0007: what an administrator added")
	file := func(name string, data []byte) string {
		path := filepath.Join(dir, name)
		must.OK(t, os.WriteFile(path, data, 0o600))
		return path
	}
	code := file("code.fd", countingFirmware())
	used := bytes.Repeat([]byte{0xff}, flashSizes)
	copy(used[0x1000:], entry)
	a, b := file("a.fd", used), file("b.fd", make([]byte, flashSizes))
	counts := func(path string) {
		t.Helper()
		read := func() byte {
			data, err := os.ReadFile(path)
			must.OK(t, err)
			if !bytes.HasPrefix(data[0x1000:], entry) {
				t.Fatalf("%s has no boot entry, but %q", path, data[0x1000:0x1000+len(entry)])
			}
			return data[0]
		}
		for was := read(); read() == was; time.Sleep(time.Millisecond) {
			if ctx.Err() != nil {
				t.Fatalf("the guest's writes do not reach %s", path)
			}
		}
	}
	start := func(name, vars string, incoming bool) *QEMU {
		cfg := testConfig(t, name)
		cfg.Firmware = &Firmware{Code: code, Variables: vars}
		return launch(t, cfg, incoming)
	}
	p := start("p", a, false)
	counts(a)
	s := start("s", b, true)
	x := protect(t, p, s, relay.Options{})
	for range 3 {
		c, err := p.Checkpoint(ctx)
		must.OK(t, err)
		t.Logf("pause %v", c.Pause())
	}
	killNow(t, p)
	x.cut()
	survive(t, s)
	counts(b)
	must.OK(t, s.Kill(ctx)) // QEMU holds its lock on the variables until the process is gone
	start("again", b, false)
	counts(b)
}
