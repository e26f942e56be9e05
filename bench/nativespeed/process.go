package nativespeed

import (
	"bytes"
	"errors"
	"fmt"
	"os"
	"os/exec"
	"runtime"
	"strconv"
	"syscall"
	"time"

	"golang.org/x/sys/unix"

	"colod/bench/rig"
)

// This file runs a real program in place of a VM, and stops it whenever the model (model.go) wants
// to read its memory.

const (
	// clockTick is how far the processor time of a process that is running can lag behind.
	clockTick = 4 * time.Millisecond
	// stallLimit is how long a program may stay without processor time, or may take to stop.
	stallLimit = 30 * time.Second
)

// group is a program with all its processes. It stands for a busy VM with one processor, so its
// clock is its processor time. Its namespaces keep it off the network, and end it as a whole.
type group struct {
	t         *rig.TB
	name      string
	namespace string // of its process IDs, as /proc/PID/ns/pid names it
	ended     chan struct{}
	output    bytes.Buffer // may be read once ended is closed

	isMember map[int]bool // for each process of the machine at the last look
	used     map[int]time.Duration
	ran      time.Duration
}

// startGroup starts a program on one processor.
func startGroup(t *rig.TB, name string, cmd *exec.Cmd) *group {
	g := &group{t: t, name: name, ended: make(chan struct{}), used: map[int]time.Duration{}}
	cmd.Stdout, cmd.Stderr = &g.output, &g.output
	cmd.SysProcAttr = &syscall.SysProcAttr{
		Cloneflags: unix.CLONE_NEWPID | unix.CLONE_NEWNET | unix.CLONE_NEWIPC, Setpgid: true, Pdeathsig: unix.SIGKILL,
	}
	started := make(chan error, 1)
	go func() {
		// The program inherits this thread's processor, and dies with the thread.
		runtime.LockOSThread()
		defer close(g.ended)
		err := pinThread()
		if err == nil {
			err = cmd.Start()
		}
		if err == nil {
			g.namespace, _ = os.Readlink(fmt.Sprintf("/proc/%d/ns/pid", cmd.Process.Pid)) // else it has ended, which check reports
		}
		if started <- err; err == nil {
			cmd.Wait()
		}
	}()
	if err := <-started; err != nil {
		t.Fatalf("start %s: %v (this benchmark needs root)", name, err)
	}
	t.Cleanup(func() {
		cmd.Process.Kill() // the kernel then kills the rest of the namespace
		<-g.ended
	})
	return g
}

func pinThread() error {
	var allowed, one unix.CPUSet
	if err := unix.SchedGetaffinity(0, &allowed); err != nil {
		return err
	}
	for cpu := 0; one.Count() == 0; cpu++ {
		if allowed.IsSet(cpu) {
			one.Set(cpu)
		}
	}
	return unix.SchedSetaffinity(0, &one)
}

func (g *group) listProcesses() (pids []int) {
	proc, err := os.Open("/proc")
	g.t.Must(err)
	defer proc.Close()
	names, err := proc.Readdirnames(0)
	g.t.Must(err)
	isMember := make(map[int]bool, len(names))
	for _, name := range names {
		pid, err := strconv.Atoi(name)
		if err != nil {
			continue
		}
		member, known := g.isMember[pid]
		if !known {
			namespace, err := os.Readlink("/proc/" + name + "/ns/pid")
			member = err == nil && namespace == g.namespace
		}
		if isMember[pid] = member; member {
			pids = append(pids, pid)
		}
	}
	g.isMember = isMember
	return pids
}

// readClock returns the processor time of all processes so far. One that ends loses what it has
// used since the last call.
func (g *group) readClock() time.Duration {
	for _, pid := range g.listProcesses() {
		var ts unix.Timespec
		if unix.ClockGettime(makeProcessClock(pid), &ts) == nil {
			now := time.Duration(ts.Nano())
			g.ran, g.used[pid] = g.ran+max(now-g.used[pid], 0), now
		}
	}
	return g.ran
}

// makeProcessClock does what clock_getcpuclockid(3) does.
func makeProcessClock(pid int) int32 {
	const schedulersClock = 2
	return int32(^pid)<<3 | schedulersClock
}

// check ends the scenario if it was interrupted, or if the program has ended.
func (g *group) check() {
	select {
	case <-g.t.Context().Done():
		g.t.Must(g.t.Context().Err())
	case <-g.ended:
		g.t.Fatalf("%s has ended: %.1000s", g.name, g.output.String())
	default:
	}
}

func (g *group) resume() {
	for _, pid := range g.listProcesses() {
		unix.Kill(pid, unix.SIGCONT)
	}
}

// stop returns when no process runs.
func (g *group) stop() {
	pids := g.listProcesses()
	for _, pid := range pids {
		unix.Kill(pid, unix.SIGSTOP)
	}
	began := time.Now()
	for _, pid := range pids {
		for isAwake(pid) {
			if time.Since(began) > stallLimit {
				g.t.Fatalf("process %d of %s does not stop", pid, g.name)
			}
			time.Sleep(50 * time.Microsecond)
		}
	}
}

// isAwake is false for a process in the state D too: the parent of a vfork stays there while its
// child is stopped.
func isAwake(pid int) bool {
	stat, _ := os.ReadFile(fmt.Sprintf("/proc/%d/stat", pid)) // empty if it has ended
	state := stat[bytes.LastIndexByte(stat, ')')+1:]
	return bytes.HasPrefix(state, []byte(" R")) || bytes.HasPrefix(state, []byte(" S"))
}

func (g *group) runUntil(until time.Duration) time.Duration {
	g.resume()
	for progress := time.Now(); ; {
		g.check()
		before := g.ran
		time.Sleep(min(until-before, sampleEvery))
		if g.readClock() > until-clockTick {
			break
		}
		if g.ran > before {
			progress = time.Now()
		} else if time.Since(progress) > stallLimit {
			g.t.Fatalf("%s has no work", g.name)
		}
	}
	g.stop()
	return g.readClock()
}

func (g *group) copyPages(m *memory, onlySamples bool) {
	for _, pid := range g.listProcesses() {
		err := m.copyProcess(pid, onlySamples)
		if !errors.Is(err, os.ErrNotExist) && !errors.Is(err, unix.ESRCH) { // else it has just ended
			g.t.Must(err)
		}
	}
}
