package sandbox_test

import (
	"bufio"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"strings"
	"testing"
	"unsafe"

	"golang.org/x/sys/unix"

	"colod/internal/sys/sandbox"
	"colod/internal/test/must"
)

const inspectEnv = "CELL_TEST_INSPECT"

// inspectedWord is at the same address in each process of this program.
var inspectedWord = [4]byte{'w', 'o', 'r', 'd'}

func init() {
	switch role := os.Getenv(inspectEnv); role {
	case "":
		return
	case "wait":
		fmt.Println("ready")
		io.Copy(io.Discard, os.Stdin)
	default:
		var pid int
		fmt.Sscan(role, &pid)
		fmt.Print(inspect(pid))
	}
	os.Exit(0)
}

// inspect does to a process what colod does to a QEMU, and returns what has worked.
func inspect(pid int) string {
	var done []string
	var word [4]byte
	local := []unix.Iovec{{Base: &word[0], Len: 4}}
	remote := []unix.RemoteIovec{{Base: uintptr(unsafe.Pointer(&inspectedWord)), Len: 4}}
	if _, err := unix.ProcessVMReadv(pid, local, remote, 0); err == nil && word == inspectedWord {
		done = append(done, "memory")
	}
	process, err := unix.PidfdOpen(pid, 0)
	if _, dupErr := unix.PidfdGetfd(process, 0, 0); errors.Join(err, dupErr) == nil {
		done = append(done, "descriptors")
	}
	if _, err := os.Open(fmt.Sprintf("/proc/%d/pagemap", pid)); err == nil {
		done = append(done, "pagemap")
	}
	return strings.Join(done, " ")
}

// TestInspectable: a process that is no ancestor, as a restarted colod is none, can inspect a
// program that allows it. A program in a cell cannot. deploy/test/yama.sh runs this under a real
// Yama.
func TestInspectable(t *testing.T) {
	self, err := os.Executable()
	must.OK(t, err)
	command := func(s sandbox.Spec, role string) *exec.Cmd {
		s.Programs, s.Read = []string{self, "/usr", "/lib", "/lib64"}, []string{"/etc", "/proc", "/sys"}
		cmd, err := sandbox.Command(t.Context(), s, []string{inspectEnv + "=" + role}, self)
		must.OK(t, err)
		return cmd
	}
	const all = "memory descriptors pagemap"
	scope := sandbox.YamaScope()
	if scope > 1 {
		t.Skipf("kernel.yama.ptrace_scope is %d", scope)
	}
	for _, spec := range []sandbox.Spec{{Inspectable: true}, {Inspectable: true, Unlimited: true}, {}} {
		program := command(spec, "wait")
		in, err := program.StdinPipe()
		must.OK(t, err)
		out, err := program.StdoutPipe()
		must.OK(t, err)
		must.OK(t, program.Start())
		_, err = bufio.NewReader(out).ReadString('\n')
		must.OK(t, err)

		want := all
		if !spec.Inspectable && scope == 1 && os.Geteuid() != 0 {
			want = "pagemap" // Yama does not guard it
		}
		got, err := command(sandbox.Spec{Unlimited: true}, fmt.Sprint(program.Process.Pid)).Output()
		must.OK(t, err)
		t.Logf("ptrace_scope %d, user %d, inspectable %v, in a cell %v: a sibling gets %s", scope, os.Geteuid(), spec.Inspectable, !spec.Unlimited, got)
		if string(got) != want {
			t.Errorf("want %s", want)
		}
		got, err = command(sandbox.Spec{}, fmt.Sprint(program.Process.Pid)).Output()
		must.OK(t, err)
		if strings.TrimSuffix(string(got), "pagemap") != "" {
			t.Errorf("a program in a cell gets %s", got)
		}
		in.Close()
		must.OK(t, program.Wait())
	}
}
