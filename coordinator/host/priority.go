package host

import (
	"context"
	"slices"
	"sync"
	"sync/atomic"

	"colod/coordinator/host/platform"
	"colod/internal/sys/priority"
	"colod/qmp"
)

// This file sets the scheduling priorities of colod and of QEMU's threads. QEMU's main loop gets
// the batch policy, so that it does not interrupt the virtual CPUs. Threads that the main loop
// creates inherit that policy, but checkpoints wait for them, so they get precedence instead.

// niceness of colod's own threads.
const niceness = priority.Niceness

// RaisePriority gives this process a slightly higher priority. A QEMU that it launches is set back
// to the ordinary priority.
func RaisePriority() error { return priority.Raise() }

// setNice sets the niceness of all threads of a process.
func setNice(pid, nice int) error { return priority.Set(pid, nice) }

// qemuThreads gives the threads of a QEMU the priorities that suit the VM. Where that is not
// permitted, QEMU runs with the priorities that it has.
type qemuThreads struct {
	qemu *qmp.QEMU
	mu   sync.Mutex
	left bool
	// copying is set during the first copy to a secondary. Nothing waits for QEMU's migration
	// thread then, so that thread gets no precedence over the VM.
	copying atomic.Bool
}

func newQEMUThreads(qemu *qmp.QEMU) *qemuThreads {
	setBatchPolicy(qemu.PID())
	return &qemuThreads{qemu: qemu}
}

// tend gives precedence to the threads that QEMU's main loop has created since the last call.
func (g *qemuThreads) tend(ctx context.Context) {
	g.mu.Lock()
	defer g.mu.Unlock()
	if g.left || g.copying.Load() {
		return
	}
	for _, tid := range g.heirs(ctx) {
		_ = priority.Prompt(tid)
	}
}

// heirs returns the threads that have inherited the main loop's batch policy. It returns none if a
// virtual CPU has that policy: those threads existed earlier, so somebody else has chosen the
// policy for the whole process.
func (g *qemuThreads) heirs(ctx context.Context) []int {
	heirs, err := priority.Heirs(g.qemu.PID())
	if err != nil || len(heirs) == 0 {
		return nil
	}
	cpus, err := g.qemu.CPUThreads(ctx)
	if err != nil || slices.ContainsFunc(cpus, func(tid int) bool { return slices.Contains(heirs, tid) }) {
		return nil
	}
	return heirs
}

// leave gives all threads the ordinary policy again, and tend does nothing afterwards.
func (g *qemuThreads) leave() {
	ctx, cancel := context.WithTimeout(context.Background(), platform.AskTimeout)
	defer cancel()
	g.mu.Lock()
	defer g.mu.Unlock()
	g.left = true
	heirs := g.heirs(ctx)
	setOrdinaryPolicy(g.qemu.PID())
	for _, tid := range heirs {
		setOrdinaryPolicy(tid)
	}
	_ = priority.Unprompt(g.qemu.PID())
}

// setBatchPolicy keeps QEMU's main loop from interrupting virtual CPUs. The main loop is the thread
// whose ID is the process's.
func setBatchPolicy(pid int) { _ = priority.Batch(pid, true) }

// setOrdinaryPolicy undoes setBatchPolicy for a thread.
func setOrdinaryPolicy(tid int) { _ = priority.Batch(tid, false) }

// boostPriority gives a QEMU whose VM is paused a raised priority, until the returned function is
// called.
func boostPriority(pid int) (calm func()) {
	setOrdinaryPolicy(pid)
	_ = setNice(pid, niceness)
	return func() {
		_ = setNice(pid, 0)
		setBatchPolicy(pid)
	}
}
