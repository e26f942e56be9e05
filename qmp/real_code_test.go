package qmp

import (
	"os"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
	"colod/qmp/relay"
)

// TestRealChangedCode: after a checkpoint an emulated secondary runs the code that it was given,
// and not its translation of what it had there before. The shim decides which translations stay.
func TestRealChangedCode(t *testing.T) {
	const wrong, rounds = 0x5000, 0x5004
	floppy := make([]byte, 1440<<10)
	copy(floppy, []byte{ // It writes the time into a function, and calls that 65,536 times.
		0xfa,       // cli
		0x31, 0xc0, // xor ax,ax
		0x8e, 0xd8, // mov ds,ax
		0x8e, 0xd0, // mov ss,ax
		0xbc, 0, 0x70, // mov sp,0x7000
		0xc7, 0x06, 0, 0x90, 0x66, 0xb8, // mov word [0x9000],"mov eax,"
		0xc6, 0x06, 6, 0x90, 0xc3, // mov byte [0x9006],"ret"
		0xbb, 0, 0x90, // mov bx,0x9000
		0x0f, 0x31, // round: rdtsc
		0x66, 0xa3, 2, 0x90, // mov [0x9002],eax
		0x31, 0xc9, // xor cx,cx
		0xff, 0xd3, // again: call bx
		0x66, 0x3b, 0x06, 2, 0x90, // cmp eax,[0x9002]
		0x74, 5, // je right
		0xc6, 0x06, 0, 0x50, 1, // mov byte [wrong],1
		0xe2, 0xf0, // right: loop again
		0x66, 0xff, 0x06, 4, 0x50, // inc dword [rounds]
		0xeb, 0xe1, // jmp round
	})
	floppy[510], floppy[511] = 0x55, 0xaa
	path := filepath.Join(t.TempDir(), "code.img")
	must.OK(t, os.WriteFile(path, floppy, 0o600))
	a, b := testConfig(t, "p"), testConfig(t, "s")
	a.Args = []string{"-drive", "if=floppy,format=raw,readonly=on,file=" + path}
	b.Args = a.Args
	p, s := launch(t, a, false), launch(t, b, true)
	runs := func(v *QEMU) {
		t.Helper()
		before := peek(t, v, rounds)
		must.Come(t, "two more rounds of the guest", func() bool { return peek(t, v, rounds) >= before+2 })
	}
	runs(p)
	protect(t, p, s, relay.Options{})
	for i := range 5 {
		runs(s)
		if peek(t, s, wrong) != 0 {
			t.Fatalf("after %d checkpoints the secondary has run code that was overwritten", i)
		}
		_, err := p.Checkpoint(t.Context())
		must.OK(t, err)
	}
}
