// Package procstat reads the stat files that the kernel keeps for each process and thread
// (proc(5)).
//
// The coordinator reads them for every thread of a silent QEMU five times per second: a reading
// takes three system calls and allocates only the path. prometheus/procfs takes about twelve calls,
// and leaves out the exit code.
package procstat

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// Stat is what colod needs of a stat file.
type Stat struct {
	State        byte   // R runs or waits for a processor, S and D sleep, T and t are stopped, Z and X have ended
	User, System uint64 // processor time in ticks of 10 ms
	Start        uint64 // ticks from the host's boot to the start
	Exit         int    // the status that wait(2) returns; it is set as soon as the process begins to end, and while it is stopped
}

// Stopped reports whether a signal or a debugger has stopped the process.
func (s Stat) Stopped() bool { return s.State == 'T' || s.State == 't' }

// Ended reports whether the process has ended. Its parent has not waited for it yet.
func (s Stat) Ended() bool { return s.State == 'Z' || s.State == 'X' }

// Killed reports whether a signal has ended the process or is ending it. The kernel shows this long
// before it frees the memory of the process.
func (s Stat) Killed() bool { return s.Exit&0x7f != 0 && !s.Stopped() }

// Process reads the stat file of a process.
func Process(pid int) (Stat, error) { return Dir("/proc/" + strconv.Itoa(pid)) }

// Dir reads the stat file in a directory of a process, /proc/PID, or of a thread,
// /proc/PID/task/TID.
func Dir(dir string) (Stat, error) {
	path := dir + "/stat"
	var buf [1024]byte
	b, err := read(path, buf[:])
	if err != nil {
		return Stat{}, err
	}
	s, err := parse(b)
	if err != nil {
		return Stat{}, fmt.Errorf("read %s: %w", path, err)
	}
	return s, nil
}

// Ran is the processor time in ns that a thread has used. dir is its directory, as for Dir. Not
// every kernel has the schedstat file that it comes from.
func Ran(dir string) (uint64, error) { return readSchedstat(dir, 0) }

// Waited is the time in ns that a thread has waited for a processor. It comes from the same file as
// Ran.
func Waited(dir string) (uint64, error) { return readSchedstat(dir, 1) }

func readSchedstat(dir string, field int) (uint64, error) {
	path := dir + "/schedstat"
	var buf [128]byte
	b, err := read(path, buf[:])
	if err != nil {
		return 0, err
	}
	var text []byte
	for range field + 1 {
		text, b, _ = bytes.Cut(b, []byte(" "))
	}
	n, err := strconv.ParseUint(string(text), 10, 64)
	if err != nil {
		return 0, fmt.Errorf("read %s: %w", path, err)
	}
	return n, nil
}

// read fills buf from a file of /proc. os.ReadFile takes twelve system calls for it, half of them
// to find that such files cannot be polled.
func read(path string, buf []byte) ([]byte, error) {
	fd, err := unix.Open(path, unix.O_RDONLY|unix.O_CLOEXEC, 0)
	if err != nil {
		return nil, &os.PathError{Op: "open", Path: path, Err: err}
	}
	defer unix.Close(fd)
	n, err := unix.Read(fd, buf)
	if err != nil {
		return nil, &os.PathError{Op: "read", Path: path, Err: err}
	}
	return buf[:n], nil
}

// Boot identifies the host's present boot. With it, number and start tell a process from every
// other one.
func Boot() (string, error) {
	b, err := os.ReadFile("/proc/sys/kernel/random/boot_id")
	if err != nil {
		return "", fmt.Errorf("read boot id: %w", err)
	}
	return strings.TrimSpace(string(b)), nil
}

// SinceBoot returns a time of this boot, so whatever is later has not happened in an earlier one.
// It is when the boot ID was first read, which systemd does at its start.
func SinceBoot() time.Time {
	if st, err := os.Stat("/proc/sys/kernel/random/boot_id"); err == nil {
		return st.ModTime()
	}
	return time.Now()
}

// Numbers of fields, as proc(5) counts them.
const (
	fieldState  = 3
	fieldUser   = 14
	fieldSystem = 15
	fieldStart  = 22
	fieldExit   = 52
)

func parse(line []byte) (s Stat, err error) {
	// The second field is the program's name in parentheses. The name may hold spaces and
	// parentheses.
	i := bytes.LastIndexByte(line, ')')
	if i < 0 {
		return s, errors.New("it names no program")
	}
	rest := bytes.TrimSpace(line[i+1:])
	for n := fieldState; n <= fieldExit; n++ {
		var f []byte
		if f, rest, _ = bytes.Cut(rest, []byte(" ")); len(f) == 0 {
			return s, fmt.Errorf("it ends before field %d", n)
		}
		switch n {
		case fieldState:
			s.State = f[0]
		case fieldUser:
			s.User, err = strconv.ParseUint(string(f), 10, 64)
		case fieldSystem:
			s.System, err = strconv.ParseUint(string(f), 10, 64)
		case fieldStart:
			s.Start, err = strconv.ParseUint(string(f), 10, 64)
		case fieldExit:
			s.Exit, err = strconv.Atoi(string(f))
		}
		if err != nil {
			return s, fmt.Errorf("field %d: %w", n, err)
		}
	}
	return s, nil
}
