package e2e

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"os/exec"
	"os/signal"
	"strconv"
	"strings"
	"syscall"
	"testing"

	"colod/deploy/lab"
)

// sweeperEnv makes this program the sweeper of the run with that process number.
const sweeperEnv = "COLOD_TEST_SWEEPER"

// startSweeper starts a process that takes this run's labs down when the run has ended. The run
// cannot do that itself after SIGKILL, a panic, or the end of its output's reader. The sweeper
// stays in the process group, so the gate waits for it.
func startSweeper(env []string) (end func(), err error) {
	cmd := exec.Command("/proc/self/exe")
	cmd.Env, cmd.Stderr = append(env, fmt.Sprint(sweeperEnv, "=", os.Getpid())), os.Stderr
	alive, err := cmd.StdinPipe()
	if err != nil {
		return nil, err
	}
	return func() {
		alive.Close()
		_ = cmd.Wait() // it prints its own errors
	}, cmd.Start()
}

func runSweeper(run int) {
	signal.Ignore(syscall.SIGINT, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT, syscall.SIGPIPE)
	_, _ = io.Copy(io.Discard, os.Stdin) // until the run has ended
	sweepLabs(func(pid int) bool { return pid == run })
}

// sweepLabs takes down the labs of runs that have ended.
func sweepLabs(hasEnded func(pid int) bool) {
	for _, name := range lab.Names() {
		number, _, ok := strings.Cut(strings.TrimPrefix(name, "t"), "-")
		pid, err := strconv.ParseInt(number, 36, 32)
		if !ok || !strings.HasPrefix(name, "t") || err != nil || !hasEnded(int(pid)) {
			continue
		}
		fmt.Printf("lab %s is of a run that was killed: it is taken down\n", name)
		if err := lab.Down(context.Background(), name); err != nil && !errors.Is(err, lab.ErrNoLab) {
			fmt.Fprintln(os.Stderr, err)
		}
	}
}

func TestKilledRunLeavesNoLab(t *testing.T) {
	needLab(t)
	const victimEnv, mark = "COLOD_TEST_VICTIM", "dies with lab "
	if os.Getenv(victimEnv) != "" {
		fmt.Println(mark + up(t, "killed", lab.Options{}).Name)
		t.Fatal(syscall.Kill(os.Getpid(), syscall.SIGKILL))
	}
	beside(t)
	victim := exec.Command("/proc/self/exe", "-test.run=^"+t.Name()+"$")
	victim.Env = append(os.Environ(), victimEnv+"=yes", "COLOD_PROGRAM="+program)
	out, err := victim.CombinedOutput() // waits for the sweeper too, which has the same output
	_, rest, found := strings.Cut(string(out), mark)
	if !found || victim.ProcessState.Exited() {
		t.Fatalf("the run was not killed with its lab up: %v\n%s", err, out)
	}
	name, _, _ := strings.Cut(rest, "\n")
	if left := lab.Leaks(name); len(left) > 0 {
		t.Errorf("left of lab %s: %s\n%s", name, strings.Join(left, "; "), out)
		if err := lab.Down(t.Context(), name); err != nil {
			t.Error(err)
		}
	}
}
