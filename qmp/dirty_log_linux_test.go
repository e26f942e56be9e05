package qmp

import (
	"bytes"
	"os"
	"os/exec"
	"strings"
	"syscall"
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/sys/osthread"
	"colod/internal/test/must"
)

// TestEmptyDirtyLog: KVM's log of changed memory that begins with every page set is the only thing
// that QEMU does not find.
func TestEmptyDirtyLog(t *testing.T) {
	null, err := os.Open(os.DevNull) // which knows no such question
	must.OK(t, err)
	defer null.Close()
	ask := func(what, arg uintptr) syscall.Errno {
		_, _, errno := unix.Syscall(unix.SYS_IOCTL, null.Fd(), what, arg)
		return errno
	}
	err = osthread.Throwaway(func() error {
		if err := emptyDirtyLog(); err != nil {
			return err
		}
		if errno := ask(kvmCheckExtension, kvmManualDirtyLog); errno != 0 {
			t.Errorf("the question reached the kernel: %v", errno)
		}
		for _, q := range [][2]uintptr{{kvmCheckExtension, kvmManualDirtyLog + 1}, {kvmCheckExtension + 1, kvmManualDirtyLog}} {
			if errno := ask(q[0], q[1]); errno != unix.ENOTTY {
				t.Errorf("question %#x %d: %v, want the kernel's answer", q[0], q[1], errno)
			}
		}
		return nil
	})
	must.OK(t, err)
}

// TestStartKVM: the program runs with the filter, and colod itself without.
func TestStartKVM(t *testing.T) {
	cmd, out := exec.Command("cat", "/proc/self/status"), new(bytes.Buffer)
	cmd.Stdout = out
	must.OK(t, startKVM(cmd))
	must.OK(t, cmd.Wait())
	filters := func(status string) string {
		_, s, _ := strings.Cut(status, "Seccomp_filters:\t")
		s, _, _ = strings.Cut(s, "\n")
		return s
	}
	own, err := os.ReadFile("/proc/self/status")
	must.OK(t, err)
	if got, want := filters(out.String()), filters(string(own)); got == want {
		t.Errorf("the program has %s filters, as colod itself", got)
	}
}
