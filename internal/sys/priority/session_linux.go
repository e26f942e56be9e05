package priority

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"strconv"

	"golang.org/x/sys/unix"
)

// SessionNiceness is the niceness of a process's session. Linux gives each session an equal share
// of the processors, and a thread's niceness counts only within its session (sched(7), "The
// autogroup feature"). QEMU has a session of its own, so without this setting no thread comes
// before its virtual CPUs. A higher priority takes the processor from a VM for each frame. Measured
// in the lab, with two emulating QEMUs on two processors: at 0 threads of colod waited up to 20 ms
// for a virtual CPU's turn to end, at -10 redis served 6 to 11 % fewer requests, and at -4 no fewer.
const SessionNiceness = -4

const autogroup = "/proc/self/autogroup"

// raiseSession gives this process's session its precedence, if it leads one: the session of
// somebody's shell is left alone. A kernel that keeps no such groups needs none.
func raiseSession() error {
	if sid, err := unix.Getsid(0); err != nil || sid != os.Getpid() {
		return nil
	}
	if err := os.WriteFile(autogroup, []byte(strconv.Itoa(SessionNiceness)), 0); err != nil && !errors.Is(err, fs.ErrNotExist) {
		return fmt.Errorf("set priority of the session: %w", err)
	}
	return nil
}
