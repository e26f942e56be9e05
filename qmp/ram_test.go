package qmp

import (
	"errors"
	"os"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
)

// TestReadsEndWithTheVM: they need no descriptor, so they must not reach a process that has got
// QEMU's number.
func TestReadsEndWithTheVM(t *testing.T) {
	memory, err := unix.Mmap(-1, 0, pageSize, unix.PROT_READ|unix.PROT_WRITE, unix.MAP_PRIVATE|unix.MAP_ANONYMOUS)
	must.OK(t, err)
	defer unix.Munmap(memory)
	copy(memory, "guest memory")
	died := make(chan struct{})
	r := RAM{pid: os.Getpid(), at: int64(uintptr(unsafe.Pointer(&memory[0]))), size: pageSize, died: died}
	read, gathered := make([]byte, 6), make([]byte, 4)
	_, err = r.ReadAt(read, 6)
	must.OK(t, errors.Join(err, r.Gather(gathered, []int64{6, 0})))
	if string(read) != "memory" || string(gathered) != "megu" {
		t.Errorf("read %q, gathered %q", read, gathered)
	}
	close(died)
	if _, err := r.ReadAt(read, 0); !errors.Is(err, ErrVMDied) {
		t.Errorf("after the end: %v", err)
	}
}

// TestEveryQEMUIsInspectable: also one without a cell. Package sandbox tests what that does.
func TestEveryQEMUIsInspectable(t *testing.T) {
	for _, reach := range [][]string{nil, {ReachEverything}} {
		cmd, err := (&VMConfig{Reach: reach, RunDir: t.TempDir()}).command([]string{"/usr/bin/qemu"})
		must.OK(t, err)
		line := strings.Join(cmd.Args, " ")
		if !strings.Contains(line, `"Inspectable":true`) || strings.Contains(line, `"Unlimited":true`) != (reach != nil) {
			t.Errorf("reach %q: %s", reach, line)
		}
	}
}

func TestHostAddress(t *testing.T) {
	for text, want := range map[string]struct {
		block string
		at    int64
	}{
		"Host virtual address for 0x0 (pc.ram) is 0x7f2c3be00000\r\n": {"pc.ram", 0x7f2c3be00000},
		"No memory is mapped at address 0x0\r\n":                      {},
		"Memory at address 0x0is not RAM\r\n":                         {},
		"unknown command: 'gpa2hva'\r\n":                              {},
		"Host virtual address for 0x0 (pc.ram) is 0x\r\n":             {},
		"": {},
	} {
		block, at, ok := hostAddress(text)
		if ok != (want.block != "") || ok && (block != want.block || at != want.at) {
			t.Errorf("%q: %q, %#x, %v", text, block, at, ok)
		}
	}
}
