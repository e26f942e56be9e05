package diskwrites

import (
	"bytes"
	"encoding/binary"
	"fmt"
	"os"
	"strconv"
	"time"
	"unsafe"

	"golang.org/x/sys/unix"
)

// This file measures what disk writes cost the hosts: the processor time of each thread, and the
// number of syncs.

// process is a QEMU or a daemon of the lab.
type process struct {
	name   string
	pid    int
	isQEMU bool
}

func (p process) listThreads() (tids []int) {
	entries, _ := os.ReadDir(fmt.Sprintf("/proc/%d/task", p.pid)) // a process that has ended fails the next checkpoint
	for _, e := range entries {
		if tid, err := strconv.Atoi(e.Name()); err == nil {
			tids = append(tids, tid)
		}
	}
	return tids
}

type thread struct {
	process
	tid int
}

// readThreads returns the processor time that each thread has used.
func readThreads(processes []process) map[thread]time.Duration {
	times := map[thread]time.Duration{}
	for _, p := range processes {
		for _, tid := range p.listThreads() {
			var ran time.Duration
			text, _ := os.ReadFile(fmt.Sprintf("/proc/%d/task/%d/schedstat", p.pid, tid))
			if _, err := fmt.Sscan(string(text), &ran); err == nil { // else the thread has ended
				times[thread{p, tid}] = ran
			}
		}
	}
	return times
}

// usage is the processor time of the threads that are not vCPUs.
type usage struct {
	all, most time.Duration
	busiest   string
}

// compareThreads returns what was used between two readings. QEMU's threads have no names, so its
// one vCPU is taken to be the thread, other than the main one, that has run longest since its
// start.
func compareThreads(before, after map[thread]time.Duration) (u usage) {
	vCPUs := map[process]thread{}
	for t, ran := range after {
		if t.isQEMU && t.tid != t.pid && ran > after[vCPUs[t.process]] {
			vCPUs[t.process] = t
		}
	}
	for t, ran := range after {
		if vCPUs[t.process] == t {
			continue
		}
		used := ran - before[t]
		if u.all += used; used > u.most {
			u.most, u.busiest = used, "a further thread of "+t.name
			if t.tid == t.pid {
				u.busiest = "the main thread of " + t.name
			}
		}
	}
	return u
}

// syncEvents are the kernel's tracepoints for the sync of a file. Unlike those of system calls,
// they also see writes with O_DSYNC, and they slow nothing else down.
var syncEvents = map[string]string{"ext4": "ext4/ext4_sync_file_enter", "xfs": "xfs/xfs_file_fsync"}

// syncCounter has a counter of perf_event_open(2) for each thread. Later threads inherit them.
type syncCounter []int

// countSyncs begins to count the syncs that processes make on a kind of file system.
func countSyncs(fileSystem string, processes []process) (c syncCounter, err error) {
	id, err := findTracepoint(syncEvents[fileSystem])
	if err != nil {
		return nil, fmt.Errorf("find the tracepoint %s: %w", syncEvents[fileSystem], err)
	}
	attr := unix.PerfEventAttr{Type: unix.PERF_TYPE_TRACEPOINT, Config: id, Bits: unix.PerfBitInherit}
	attr.Size = uint32(unsafe.Sizeof(attr))
	for _, p := range processes {
		for _, tid := range p.listThreads() {
			fd, err := unix.PerfEventOpen(&attr, tid, -1, -1, unix.PERF_FLAG_FD_CLOEXEC)
			if err == unix.ESRCH {
				continue
			}
			if err != nil {
				c.close()
				return nil, fmt.Errorf("perf_event_open for %s: %w", p.name, err)
			}
			c = append(c, fd)
		}
	}
	return c, nil
}

// findTracepoint reads an event's number from a tracefs that is attached nowhere, and so ends with
// its descriptor.
func findTracepoint(event string) (uint64, error) {
	fs, err := unix.Fsopen("tracefs", unix.FSOPEN_CLOEXEC)
	if err != nil {
		return 0, err
	}
	defer unix.Close(fs)
	if err := unix.FsconfigCreate(fs); err != nil {
		return 0, err
	}
	root, err := unix.Fsmount(fs, unix.FSMOUNT_CLOEXEC, unix.MOUNT_ATTR_RDONLY)
	if err != nil {
		return 0, err
	}
	defer unix.Close(root)
	text, err := os.ReadFile(fmt.Sprintf("/proc/self/fd/%d/events/%s/id", root, event))
	if err != nil {
		return 0, err
	}
	return strconv.ParseUint(string(bytes.TrimSpace(text)), 10, 64)
}

func (c syncCounter) read() (syncs uint64, err error) {
	for _, fd := range c {
		var count [8]byte
		if _, err := unix.Read(fd, count[:]); err != nil {
			return 0, fmt.Errorf("read the number of syncs: %w", err)
		}
		syncs += binary.NativeEndian.Uint64(count[:])
	}
	return syncs, nil
}

func (c syncCounter) close() {
	for _, fd := range c {
		unix.Close(fd)
	}
}
