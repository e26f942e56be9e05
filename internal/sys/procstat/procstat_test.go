package procstat

import (
	"os"
	"os/exec"
	"strconv"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
)

// line is a stat file whose fields from the fourth on hold their own numbers.
func line(name, state string) string {
	var b strings.Builder
	b.WriteString("123 (" + name + ") " + state)
	for n := 4; n <= 52; n++ {
		b.WriteString(" " + strconv.Itoa(n))
	}
	return b.String() + "\n"
}

func TestParse(t *testing.T) {
	want := Stat{State: 'Z', User: 14, System: 15, Start: 22, Exit: 52}
	for _, name := range []string{"a", "a ) (b)", ") R 1 2 3", ""} {
		if s, err := parse([]byte(line(name, "Z"))); err != nil || s != want {
			t.Errorf("%q: %+v, %v", name, s, err)
		}
	}
	good := line("x", "S")
	for _, bad := range []string{"", "1 (x", "1 (x)", "1 (x) S 2", strings.Replace(good, " 14 ", " a ", 1), strings.TrimSuffix(good, " 52\n")} {
		if s, err := parse([]byte(bad)); err == nil {
			t.Errorf("%q is read as %+v", bad, s)
		}
	}
}

// TestKilled: the kernel tells a process that a signal ends from one that ends on its own.
func TestKilled(t *testing.T) {
	start := func(name string, arg ...string) *exec.Cmd {
		cmd := exec.Command(name, arg...)
		must.OK(t, cmd.Start())
		t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
		return cmd
	}
	until := func(cmd *exec.Cmd, what string, fn func(Stat) bool) {
		t.Helper()
		for limit := time.Now().Add(time.Minute); ; time.Sleep(time.Millisecond) {
			s, err := Process(cmd.Process.Pid)
			must.OK(t, err)
			if fn(s) {
				return
			}
			if time.Now().After(limit) {
				t.Fatalf("never: %s; %+v", what, s)
			}
		}
	}
	cmd := start("sleep", "1000")
	if s, err := Process(cmd.Process.Pid); err != nil || s.Killed() || s.Ended() || s.Stopped() || s.Start == 0 {
		t.Errorf("a running process: %+v, %v", s, err)
	}
	must.OK(t, Freeze(cmd.Process.Pid))
	if s, err := Process(cmd.Process.Pid); err != nil || s.Killed() || !s.Stopped() {
		t.Errorf("a stopped process: %+v, %v", s, err)
	}
	must.OK(t, cmd.Process.Kill())
	until(cmd, "a killed process is known as such", Stat.Killed)
	cmd = start("true")
	until(cmd, "a process ends", Stat.Ended)
	if s, err := Process(cmd.Process.Pid); err != nil || s.Killed() {
		t.Errorf("a process that ended on its own: %+v, %v", s, err)
	}
	if _, err := Process(1 << 30); err == nil {
		t.Error("a process that does not exist is read")
	}
}

func TestAllocations(t *testing.T) {
	dir := "/proc/" + strconv.Itoa(os.Getpid())
	// A bare read copies the path for the kernel. Under the race detector, its buffer escapes too.
	bare := testing.AllocsPerRun(100, func() {
		var buf [1024]byte
		if fd, err := unix.Open(dir, unix.O_RDONLY, 0); err == nil {
			_, _ = unix.Read(fd, buf[:])
			unix.Close(fd)
		}
	})
	if n := testing.AllocsPerRun(100, func() {
		if _, err := Dir(dir); err != nil {
			t.Fatal(err)
		}
	}); n > bare+1 { // the path
		t.Errorf("%v allocations per reading", n)
	}
}
