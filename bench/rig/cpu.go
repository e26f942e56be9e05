package rig

import (
	"fmt"
	"os"
	"path/filepath"
	"time"

	"colod/internal/sys/procstat"
)

// CPU is processor time used.
type CPU struct {
	Total        time.Duration // by the scheduler's clock, ns
	User, System time.Duration // by the kernel's ticks, 10 ms
	Switches     uint64        // how often a thread was given a processor
}

// Sub is the time used since b.
func (a CPU) Sub(b CPU) CPU {
	return CPU{a.Total - b.Total, a.User - b.User, a.System - b.System, a.Switches - b.Switches}
}

// ProcessCPU is what all threads of a process have used; threads that have ended count in User and
// System only.
func ProcessCPU(pid int) (CPU, error) {
	var c CPU
	files, err := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid))
	if err != nil || len(files) == 0 {
		return c, fmt.Errorf("read the CPU time of process %d: it is gone or the kernel has no schedstat", pid)
	}
	for _, f := range files {
		var ran, waited time.Duration
		var switches uint64
		text, _ := os.ReadFile(f) // the thread may have ended meanwhile
		_, _ = fmt.Sscan(string(text), &ran, &waited, &switches)
		c.Total, c.Switches = c.Total+ran, c.Switches+switches
	}
	s, err := procstat.Process(pid)
	if err != nil {
		return c, err
	}
	const tick = 10 * time.Millisecond // USER_HZ is 100 on Linux
	c.User, c.System = time.Duration(s.User)*tick, time.Duration(s.System)*tick
	return c, nil
}
