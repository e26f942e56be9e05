package storage

import (
	"context"
	"fmt"
	"time"

	"colod/coordinator/platform"
	"colod/internal/sys/procstat"
	"colod/qmp/disk"
)

const (
	// A guest lacks processors if one of its own has waited for one part in contendedPart of a contentionSpan.
	contendedPart  = 10
	contentionSpan = 250 * time.Millisecond
	// contentionHold keeps work that has given way from taking the processors back at once.
	contentionHold = 2 * time.Second
)

// contention finds out whether a guest's virtual CPUs wait for the host's processors.
type contention struct {
	threads []string // their directories in /proc
	waited  []uint64 // by each, in ns
	sampled time.Time
	until   time.Time
}

// newContention assumes contention until it has measured for contentionHold.
func newContention(threads []string, now time.Time) *contention {
	c := &contention{threads: threads, waited: make([]uint64, len(threads)), until: now.Add(contentionHold)}
	c.sample(now)
	return c
}

// sample returns the longest time that a thread has waited since the last sample. A thread that
// cannot be read has not waited.
func (c *contention) sample(now time.Time) (longest time.Duration) {
	for i, dir := range c.threads {
		if waited, err := procstat.Waited(dir); err == nil {
			longest, c.waited[i] = max(longest, time.Duration(waited-c.waited[i])), waited
		}
	}
	c.sampled = now
	return longest
}

func (c *contention) isPresent(now time.Time) bool {
	if span := now.Sub(c.sampled); span >= contentionSpan && c.sample(now) > span/contendedPart {
		c.until = now.Add(contentionHold)
	}
	return now.Before(c.until)
}

// watchContention returns a function that reports whether the guest lacks processors, or nil if
// QEMU does not name its threads.
func (k *Disks) watchContention(ctx context.Context, vm *platform.Running) func() bool {
	var cpus []struct {
		Thread int `json:"thread-id"`
	}
	err := k.stepper(vm)(ctx, func(ctx context.Context, q disk.QMP) error { return q.Run(ctx, "query-cpus-fast", nil, &cpus) })
	if err != nil {
		k.Log.Debug().Err(err).Msg("the comparison of the disks cannot be given a lower priority than the VM")
		return nil
	}
	var threads []string
	for _, cpu := range cpus {
		threads = append(threads, fmt.Sprintf("/proc/%d/task/%d", vm.PID(), cpu.Thread))
	}
	c := newContention(threads, time.Now())
	return func() bool { return c.isPresent(time.Now()) }
}
