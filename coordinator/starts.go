package coordinator

import (
	"context"
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"time"
)

// This file counts the failed starts of the daemon itself, and delays the next start after many of
// them.

// systemd restarts colod at once, because the VMs are unprotected meanwhile. It never gives up,
// because a mistake may be repaired at any time. To keep a start that fails again and again cheap,
// colod itself waits after more than quickStarts failures. (systemd can do that from version 254
// on, with RestartSteps.)
const (
	quickStarts  = 5
	longestWait  = 10 * time.Second
	startedAfter = 10 * time.Second // a daemon that has run this long has started successfully
)

// starts counts the runs of colod that have ended without having been stopped, in a file of
// run_dir.
type starts struct {
	file   string
	failed int // the failed starts before this start
}

// beginStart counts this start as failed, until succeeded is called.
func beginStart(runDir string) *starts {
	s := &starts{file: filepath.Join(runDir, "failed-starts")}
	if text, err := os.ReadFile(s.file); err == nil {
		s.failed, _ = strconv.Atoi(strings.TrimSpace(string(text))) // a damaged file counts as 0
	}
	err := os.MkdirAll(runDir, 0o755)
	if err == nil {
		err = os.WriteFile(s.file, []byte(strconv.Itoa(s.failed+1)), 0o600)
	}
	if err != nil { // this start will fail for the same reason, and cannot be counted
		s.failed = max(s.failed, quickStarts+1)
	}
	return s
}

// delay is how long this start waits.
func (s *starts) delay() time.Duration {
	if s.failed <= quickStarts {
		return 0
	}
	return min(time.Second<<min(s.failed-quickStarts-1, 10), longestWait)
}

// succeeded resets the count, so that the next start does not wait.
func (s *starts) succeeded() { _ = os.Remove(s.file) }

// awaitStart waits if many starts have failed. It reports false if colod is stopped meanwhile.
func (d *Daemon) awaitStart(ctx context.Context, s *starts) bool {
	wait := s.delay()
	if wait == 0 {
		return true
	}
	why := fmt.Sprintf("the last %d starts have failed: the next attempt is in %s", s.failed, wait)
	d.log.Warn().Msg(why + "; the messages before this one have the cause")
	d.opt.Notify("STATUS=" + why)
	select {
	case <-ctx.Done():
	case <-d.quit:
	case <-time.After(wait):
		return true
	}
	s.succeeded()
	return false
}
