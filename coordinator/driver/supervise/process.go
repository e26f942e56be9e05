package supervise

import (
	"os"
	"strconv"

	"colod/internal/sys/procstat"
)

// ReadProcess reads a process's state and processor time from /proc (proc(5)). It fills those
// fields of vitals (hang.go) that show whether a QEMU works, is stopped, or waits for a disk. ok is
// false if the process does not exist.
func ReadProcess(pid int) (v vitals, ok bool) {
	dir := "/proc/" + strconv.Itoa(pid)
	s, err := procstat.Dir(dir)
	if err != nil {
		return v, false
	}
	v.Stopped = s.Stopped()
	tasks, err := os.ReadDir(dir + "/task")
	if err != nil {
		return v, false
	}
	var ran uint64
	for _, t := range tasks {
		task := dir + "/task/" + t.Name()
		if s, err := procstat.Dir(task); err == nil {
			v.Runnable, v.Blocked = v.Runnable || s.State == 'R', v.Blocked || s.State == 'D'
		}
		if n, err := procstat.Ran(task); err == nil {
			ran += n
		}
	}
	// If no thread's run time could be read, use the coarser clock ticks of the process.
	if v.CPU = ran; ran == 0 {
		v.CPU = s.User + s.System
	}
	return v, true
}
