package procstat

import (
	"context"
	"fmt"
	"os"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/util/bounded"
)

// Freeze stops a process with SIGSTOP, and returns when it stands still. Each thread stops when it
// next gets to the kernel, so some may run on for milliseconds after the signal, and still answer
// somebody.
func Freeze(pid int) error {
	if err := unix.Kill(pid, unix.SIGSTOP); err != nil {
		return fmt.Errorf("freeze process %d: %w", pid, err)
	}
	if bounded.PollFor(context.Background(), freezeLimit, time.Millisecond, func() (bool, error) { return frozen(pid), nil }) != nil {
		return fmt.Errorf("process %d still runs %s after SIGSTOP", pid, freezeLimit)
	}
	return nil
}

const freezeLimit = 5 * time.Second

// frozen reports whether no thread of a process runs.
func frozen(pid int) bool {
	dir := fmt.Sprintf("/proc/%d/task/", pid)
	tasks, err := os.ReadDir(dir)
	for _, t := range tasks {
		if s, err := Dir(dir + t.Name()); err == nil && !s.Stopped() && !s.Ended() {
			return false
		}
	}
	return err == nil
}
