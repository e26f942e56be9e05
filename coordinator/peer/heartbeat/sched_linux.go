package heartbeat

import (
	"fmt"
	"os"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"
)

// This file gives the heartbeats real-time priority. Otherwise busy VMs could delay them, and the
// other hosts would take this host for dead.

// rtPriority is low among the real-time ones: above everything ordinary, below
// the kernel's own threads (50), such as those of interrupts.
const rtPriority = 10

// Scheduling describes how the kernel schedules the heartbeats. The heartbeat process sends the text
// to the daemon, which may be of another release during an upgrade, so its form may not change.
type Scheduling string

// realtimePolicy begins a Scheduling if the heartbeats have the real-time policy.
const realtimePolicy = "SCHED_RR"

// IsRealtime reports whether the heartbeats have the real-time policy.
func (s Scheduling) IsRealtime() bool { return strings.HasPrefix(string(s), realtimePolicy) }

// Split returns the policy, and why the memory of the heartbeats is not locked, or "".
func (s Scheduling) Split() (policy, unlocked string) {
	policy, unlocked, _ = strings.Cut(string(s), "; ")
	return policy, unlocked
}

// raise gives the calling thread the policy SCHED_RR (sched(7)), or, where that is not allowed, a
// higher ordinary priority. It returns a description of the result.
func raise() string {
	// Threads that this thread creates get the ordinary policy.
	if err := realtime(0, unix.SCHED_FLAG_RESET_ON_FORK); err == nil {
		return fmt.Sprintf(realtimePolicy+", priority %d", rtPriority)
	}
	const nice = -15
	if err := unix.Setpriority(unix.PRIO_PROCESS, 0, nice); err == nil {
		return fmt.Sprintf("niceness %d", nice)
	}
	return "ordinary priority"
}

func realtime(tid int, flags uint64) error {
	attr := unix.SchedAttr{Size: unix.SizeofSchedAttr, Policy: unix.SCHED_RR, Priority: rtPriority, Flags: flags}
	return unix.SchedSetAttr(tid, &attr, 0)
}

// raiseProcess gives the real-time policy to all present and future threads of this process, and
// keeps their memory from being swapped out. It returns a description of the result, or otherwise
// if the policy cannot be set. If the memory cannot be locked, that follows after a semicolon.
func raiseProcess(otherwise string) string {
	// Lock only the pages that are touched, because the runtime reserves far more than it uses.
	unlocked := ""
	if err := unix.Mlockall(unix.MCL_CURRENT | unix.MCL_FUTURE | unix.MCL_ONFAULT); err != nil {
		unlocked = "; their memory cannot be locked: " + err.Error()
	}
	for range 3 { // threads may be made meanwhile
		tasks, err := os.ReadDir("/proc/self/task")
		if err != nil {
			return otherwise + unlocked
		}
		for _, t := range tasks {
			tid, err := strconv.Atoi(t.Name())
			if err != nil {
				continue
			}
			if err := realtime(tid, 0); err != nil && err != unix.ESRCH {
				return otherwise + unlocked
			}
		}
	}
	return fmt.Sprintf(realtimePolicy+", priority %d, in a process of its own", rtPriority) + unlocked
}
