package qmptest

import (
	"bufio"
	"fmt"
	"os"
	"os/exec"
	"testing"
	"time"

	"colod/internal/test/must"
)

func TestMain(m *testing.M) {
	end := Tidy()
	code := m.Run()
	end()
	os.Exit(code)
}

// TestTidy: tests that are killed leave no file and no process.
func TestTidy(t *testing.T) {
	const killed = "COLOD_TEST_KILLED"
	if os.Getenv(killed) != "" {
		left := exec.Command("sleep", "1000")
		must.OK(t, left.Start())
		fmt.Println(left.Process.Pid, os.TempDir())
		select {}
	}
	cmd := exec.Command("/proc/self/exe", "-test.run=^TestTidy$")
	cmd.Env = append(os.Environ(), killed+"=1")
	out, err := cmd.StdoutPipe()
	must.OK(t, err)
	must.OK(t, cmd.Start())
	var pid int
	var dir string
	_, err = fmt.Fscan(bufio.NewReader(out), &pid, &dir)
	must.OK(t, err)
	must.OK(t, cmd.Process.Kill())
	_ = cmd.Wait()
	for limit := time.Now().Add(30 * time.Second); ; time.Sleep(10 * time.Millisecond) {
		args, _ := os.ReadFile(fmt.Sprintf("/proc/%d/cmdline", pid))
		if _, err := os.Stat(dir); os.IsNotExist(err) && len(args) == 0 {
			return
		}
		if time.Now().After(limit) {
			t.Fatalf("left behind: process %d %q, and %s", pid, args, dir)
		}
	}
}
