package priority

import (
	"errors"
	"io/fs"
	"os"
	"os/exec"
	"runtime"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
)

// niceOf is the niceness of a process; the system call gives 20 minus it.
func niceOf(t *testing.T, pid int) int {
	t.Helper()
	n, err := unix.Getpriority(unix.PRIO_PROCESS, pid)
	must.OK(t, err)
	return 20 - n
}

func TestSet(t *testing.T) {
	cmd := exec.Command("cat")
	in, err := cmd.StdinPipe()
	must.OK(t, err)
	must.OK(t, cmd.Start())
	defer func() {
		in.Close()
		cmd.Wait()
	}()
	// Whoever may not lower it may raise it.
	want := niceOf(t, cmd.Process.Pid) + 1
	must.OK(t, Set(cmd.Process.Pid, min(want, 19)))
	if got := niceOf(t, cmd.Process.Pid); got != min(want, 19) {
		t.Errorf("niceness %d, want %d", got, want)
	}
	if err := Set(1<<30, 0); err == nil || !strings.Contains(err.Error(), "set priority") {
		t.Error(err)
	}
}

func TestRaise(t *testing.T) {
	threads, nice := runtime.GOMAXPROCS(0), niceOf(t, os.Getpid())
	defer runtime.GOMAXPROCS(threads)
	err := Raise()
	if got := runtime.GOMAXPROCS(0); got < runtime.NumCPU()+Spare {
		t.Errorf("%d threads may run Go code", got)
	}
	if errors.Is(err, fs.ErrPermission) && os.Geteuid() != 0 {
		t.Skipf("needs CAP_SYS_NICE: %v", err)
	}
	must.OK(t, err)
	if got := niceOf(t, os.Getpid()); got != Niceness {
		t.Errorf("niceness %d", got)
	}
	must.OK(t, Set(os.Getpid(), nice))
}

// The goroutine that Calm makes must be interrupted like any other: the runtime stops all of them
// to collect garbage.
func TestCalm(t *testing.T) {
	threads := runtime.GOMAXPROCS(0)
	defer runtime.GOMAXPROCS(threads)
	runtime.GOMAXPROCS(runtime.NumCPU() + Spare)
	Calm()
	Calm() // does not make another one
	for range 20 {
		runtime.GC()
	}
}
