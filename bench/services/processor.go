package services

import (
	"fmt"
	"os"
	"path/filepath"
	"strconv"
	"time"
)

// This file measures for how long a VM does no work, from the scheduler's statistics of its vCPU
// thread.

// processor is the thread of a VM's only vCPU, as the path of its schedstat file.
type processor string

// findBusiestThread returns the thread, other than the main one, that has run longest. QEMU's
// threads have no names.
func findBusiestThread(pid int) (busiest processor, err error) {
	paths, _ := filepath.Glob(fmt.Sprintf("/proc/%d/task/*/schedstat", pid)) // the pattern is well formed
	var most time.Duration
	for _, path := range paths {
		ran, _, err := processor(path).readTimes() // a thread may have ended
		if err == nil && ran > most && filepath.Base(filepath.Dir(path)) != strconv.Itoa(pid) {
			busiest, most = processor(path), ran
		}
	}
	if busiest == "" {
		return "", fmt.Errorf("process %d has no thread with a schedstat file but its main one", pid)
	}
	return busiest, nil
}

// readTimes returns how long the thread has run, and how long it has waited for a processor of the
// host.
func (p processor) readTimes() (ran, queued time.Duration, err error) {
	text, err := os.ReadFile(string(p))
	if err == nil {
		_, err = fmt.Sscan(string(text), &ran, &queued)
	}
	return ran, queued, err
}

// measureLoss returns for how long the VM was paused or had no work while a function ran. The sum
// of the responses' waits is no such loss: while one response waits, the VM serves its other
// clients.
func (p processor) measureLoss(f func()) (time.Duration, error) {
	began := time.Now()
	ranBefore, queuedBefore, err := p.readTimes()
	if err != nil {
		return 0, err
	}
	f()
	ran, queued, err := p.readTimes()
	return max(time.Since(began)-(ran-ranBefore)-(queued-queuedBefore), 0), err
}
