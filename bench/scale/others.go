package scale

import (
	"fmt"
	"os"
	"strconv"
	"strings"
	"time"

	"golang.org/x/sys/unix"
)

// This file measures how much processor time other programs take from a benchmark.

// adoptOrphans keeps each process of a lab a descendant of this one, also after a fault has killed
// its parent. Otherwise init would collect it, and its time would count as another program's.
func adoptOrphans() error {
	if err := unix.Prctl(unix.PR_SET_CHILD_SUBREAPER, 1, 0, 0, 0); err != nil {
		return fmt.Errorf("become the parent of the labs' orphans: %w", err)
	}
	return nil
}

// watchOthers returns a function that reports how many processors other programs have used since
// the call, on average. It cannot see programs outside the benchmark's own container or VM.
func watchOthers() (finish func() float64) {
	const ticksPerSecond = 100 // USER_HZ
	read := func() map[int]usage { return dropDescendants(readTicks(), os.Getpid()) }
	before, began := read(), time.Now()
	return func() float64 {
		return max(float64(readSince(before, read())), 0) / ticksPerSecond / time.Since(began).Seconds()
	}
}

// readTicks returns the processor time of all processes. It leaves out the kernel's threads, which
// carry the labs' frames and disk writes.
func readTicks() map[int]usage {
	all := map[int]usage{}
	entries, _ := os.ReadDir("/proc") // a lab does not start without it
	for _, e := range entries {
		if pid, err := strconv.Atoi(e.Name()); err == nil {
			text, _ := os.ReadFile("/proc/" + e.Name() + "/stat") // the process may have ended
			if u, ok := parseTicks(string(text)); ok {
				all[pid] = u
			}
		}
	}
	return all
}

// parseTicks reads the format of proc_pid_stat(5). It returns false for a thread of the kernel.
func parseTicks(stat string) (u usage, ok bool) {
	const parentField, flagsField, firstTimeField, lastTimeField = 4, 9, 14, 17
	const kernelThread = 0x00200000 // PF_KTHREAD
	fields := strings.Fields(stat[strings.LastIndexByte(stat, ')')+1:])
	if len(fields) < lastTimeField {
		return usage{}, false
	}
	number := func(field int) int64 {
		n, _ := strconv.ParseInt(fields[field-3], 10, 64) // the name is field 2
		return n
	}
	u.parent = int(number(parentField))
	for field := firstTimeField; field <= lastTimeField; field++ {
		u.amount += number(field)
	}
	return u, number(flagsField)&kernelThread == 0
}

// dropDescendants returns all processes but root and those below it.
func dropDescendants(all map[int]usage, root int) map[int]usage {
	others := map[int]usage{}
	for pid, u := range all {
		if !isAtOrBelow(all, pid, func(pid int) bool { return pid == root }) {
			others[pid] = u
		}
	}
	return others
}
