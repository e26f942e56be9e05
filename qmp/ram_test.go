package qmp

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"strings"
	"testing"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
)

// TestReadsEndWithQEMU: they need no descriptor, so they must not reach a process that has got
// QEMU's number.
func TestReadsEndWithQEMU(t *testing.T) {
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
	if _, err := r.ReadAt(read, 0); !errors.Is(err, ErrQEMUDied) {
		t.Errorf("after the end: %v", err)
	}
}

// TestAwaitCPUTime: the wait follows the processor time of the other process, and not the clock.
func TestAwaitCPUTime(t *testing.T) {
	cmd := exec.Command("sh", "-c", "read line; while :; do :; done")
	in, err := cmd.StdinPipe()
	must.OK(t, err)
	must.OK(t, cmd.Start())
	end := func() { _, _ = cmd.Process.Kill(), cmd.Wait() }
	defer end()
	const total, limit = 100 * time.Millisecond, 200 * time.Millisecond
	r, began := &RAM{pid: cmd.Process.Pid}, time.Now()
	must.OK(t, r.AwaitCPUTime(t.Context(), total, limit))
	if took := time.Since(began); took < limit {
		t.Errorf("the wait for an idle process has ended after %v", took)
	}
	must.OK(t, in.Close())
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	must.OK(t, r.AwaitCPUTime(ctx, total, time.Hour))
	if used := r.CPUTime(); ctx.Err() != nil || used < total {
		t.Errorf("the wait for a busy process has ended at %v of its time: %v", used, ctx.Err())
	}
	end()
	if r.AwaitCPUTime(ctx, total, time.Hour) == nil {
		t.Error("an alarm was set for a process that has ended")
	}
}

// TestEveryQEMUIsInspectable: also a QEMU without a sandbox. Package sandbox tests what that does.
func TestEveryQEMUIsInspectable(t *testing.T) {
	for _, reach := range [][]string{nil, {ReachEverything}} {
		cmd, err := (&QEMUConfig{Reach: reach, RunDir: t.TempDir()}).command([]string{"/usr/bin/qemu"})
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
