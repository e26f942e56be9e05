package procstat

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
)

// TestFreeze: no thread of a busy process runs once Freeze has returned.
func TestFreeze(t *testing.T) {
	const busy = "PROCSTAT_BUSY"
	if os.Getenv(busy) != "" {
		for range 8 {
			go func() {
				runtime.LockOSThread()
				for n := 0; ; n++ {
					runtime.KeepAlive(n)
				}
			}()
		}
		fmt.Println("busy")
		select {}
	}
	cmd := exec.Command(os.Args[0], "-test.run=^TestFreeze$")
	cmd.Env = append(os.Environ(), busy+"=yes", "GOMAXPROCS=10")
	out, err := cmd.StdoutPipe()
	must.OK(t, err)
	must.OK(t, cmd.Start())
	defer func() { _ = cmd.Process.Kill(); _ = cmd.Wait() }()
	if _, err := bufio.NewReader(out).ReadString('\n'); err != nil {
		t.Fatal(err)
	}
	ran := func() (ns uint64) {
		dir := fmt.Sprintf("/proc/%d/task/", cmd.Process.Pid)
		tasks, err := os.ReadDir(dir)
		must.OK(t, err)
		for _, task := range tasks {
			s, err := Dir(dir + task.Name())
			if err != nil || !s.Stopped() {
				t.Errorf("thread %s is %c: %v", task.Name(), s.State, err)
			}
			ns += s.User + s.System
		}
		return ns
	}
	for range 50 {
		must.OK(t, Freeze(cmd.Process.Pid))
		if a, b := ran(), ran(); a != b {
			t.Errorf("it ran on: %d and then %d ticks", a, b)
		}
		must.OK(t, unix.Kill(cmd.Process.Pid, unix.SIGCONT))
	}
}
