package storage

import (
	"context"
	"fmt"
	"time"

	"colod/coordinator/host/platform"
	"colod/internal/sys/procstat"
	"colod/qmp/disk"
)

// colod regularly compares the disks of both hosts in the background (verify.go). That comparison
// gives way while the VM is short of processors. This file detects that shortage.

const (
	// The VM lacks processors if one of its virtual CPUs has waited for more than 1/contendedPart
	// of the time. That is measured over at least contentionSpan.
	contendedPart  = 10
	contentionSpan = 250 * time.Millisecond
	// contentionHold keeps work that has given way from taking the processors back at once.
	contentionHold = 2 * time.Second
)

// contention finds out whether a VM's virtual CPUs wait for the host's processors.
type contention struct {
	threads []string // the directories in /proc of QEMU's threads for the virtual CPUs
	waited  []uint64 // how long each thread has waited in all, in ns
	sampled time.Time
	until   time.Time // contention is assumed until this time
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

// isPresent reports whether the VM has lacked processors within the last contentionHold. It takes a
// new sample if one is due.
func (c *contention) isPresent(now time.Time) bool {
	if span := now.Sub(c.sampled); span >= contentionSpan && c.sample(now) > span/contendedPart {
		c.until = now.Add(contentionHold)
	}
	return now.Before(c.until)
}

// watchContention returns a function that reports whether the VM lacks processors, or nil if
// QEMU does not name its threads.
func (k *Disks) watchContention(ctx context.Context, qemu *platform.Running) func() bool {
	var cpus []struct {
		Thread int `json:"thread-id"`
	}
	err := k.stepper(qemu)(ctx, func(ctx context.Context, q disk.QMP) error { return q.Run(ctx, "query-cpus-fast", nil, &cpus) })
	if err != nil {
		k.Log.Debug().Err(err).Msg("the comparison of the disks cannot be given a lower priority than the VM")
		return nil
	}
	var threads []string
	for _, cpu := range cpus {
		threads = append(threads, fmt.Sprintf("/proc/%d/task/%d", qemu.PID(), cpu.Thread))
	}
	c := newContention(threads, time.Now())
	return func() bool { return c.isPresent(time.Now()) }
}
