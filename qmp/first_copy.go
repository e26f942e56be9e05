package qmp

import (
	"context"
	"errors"
	"fmt"
	"time"
)

// This file follows the first copy, which sends all of a running VM's memory to a new secondary. It
// reports the progress, and makes sure that the copy ends.
//
// A VM may change memory faster than the stream carries it. QEMU then takes processor time from the
// VM, in steps, until the first copy catches up (auto-converge). QEMU gives the time back when the
// copy ends in any way, and so also when colod dies, since the stream ends with colod. Between
// checkpoints nobody would give it back, so the throttle is turned off before the first checkpoint.
const (
	// throttleFrom: QEMU throttles a VM that changes more than this percentage of what is sent.
	throttleFrom = 80
	throttleStep = 10 // percent of the processor time
	// throttleMost leaves the VM every tenth slice of 10 ms: a client waits for 0.1 s longer.
	throttleMost = 90

	// downtimeFirst in ms: when QEMU thinks that the rest of the memory can be copied in that time,
	// it stops the VM. A VM that changes memory faster gets twice the downtime every downtimeStep,
	// up to what SetMaxPause allows or else downtimeMost, and up to downtimeLast if even
	// throttleMost is not enough.
	downtimeFirst = 20
	downtimeMost  = 2000
	downtimeLast  = 8000
	downtimeStep  = 2 * time.Second
)

func throttleParameters(on bool) map[string]any {
	if on {
		return map[string]any{
			"throttle-trigger-threshold": throttleFrom, "cpu-throttle-initial": throttleStep, "cpu-throttle-increment": throttleStep, "max-cpu-throttle": throttleMost,
		}
	}
	return map[string]any{"throttle-trigger-threshold": 100, "cpu-throttle-initial": 1, "cpu-throttle-increment": 1, "max-cpu-throttle": 1}
}

// FirstCopy is the progress of the first copy of a VM's memory, and what it costs the VM.
type FirstCopy struct {
	Total     int64         // bytes of memory
	Left      int64         // still to be sent; grows while the VM writes
	Sent      int64         // more than Total when memory that has changed is sent again
	Rate      int64         // bytes a second that are sent, over the last seconds; 0: not known yet
	Changes   int64         // bytes a second that the VM changes; 0: not known yet
	Throttled int           // percent of the processor time that the VM does not get
	Lost      time.Duration // processor time that each virtual CPU has lost so far
}

// SetMaxPause bounds the pause at the end of the next first copies; 0 means two seconds. QEMU slows
// the VM until the rest of its memory can be copied in that time. Only a VM that outruns the copy
// at a tenth of its speed is paused for longer.
func (v *QEMU) SetMaxPause(d time.Duration) { v.maxPause.Store(int64(d)) }

// FirstCopy returns the progress of the running or the last first copy; nil before any.
func (v *QEMU) FirstCopy() *FirstCopy { return v.copied.Load() }

// Rest is how long the copy will still take at the present rates; 0 if that is not known.
func (c *FirstCopy) Rest() time.Duration {
	if c.Changes > c.Rate*9/10 || c.Rate <= 0 {
		return 0
	}
	return time.Duration(float64(c.Left) / float64(c.Rate-c.Changes) * float64(time.Second))
}

// copyWatch follows the first copy.
type copyWatch struct {
	v        *QEMU
	downtime int
	raise    time.Time
	last     FirstCopy
	changes  int64 // the VM's changes in bytes a second, as QEMU last reported them
	at       time.Time
	marks    [2]copyMark // for the rate; the older mark is between rateSpan and twice as long ago
}

type copyMark struct {
	at   time.Time
	sent int64
}

const rateSpan = 5 * time.Second

func (v *QEMU) watchCopy() *copyWatch {
	now := time.Now()
	v.copied.Store(&FirstCopy{})
	return &copyWatch{v: v, downtime: downtimeFirst, raise: now.Add(downtimeStep), at: now, marks: [2]copyMark{{at: now}, {at: now}}}
}

// saw records QEMU's status of the migration, and allows a longer pause at the end if the copy does
// not catch up.
func (w *copyWatch) saw(ctx context.Context, m *MigrationStatus) error {
	now := time.Now()
	w.last.Lost += now.Sub(w.at) * time.Duration(w.last.Throttled) / 100
	w.at = now
	if m.Status != "active" || m.RAM == nil {
		w.last.Throttled = 0
		w.keep()
		return nil
	}
	w.last.Total, w.last.Left, w.last.Sent = m.RAM.Total, m.RAM.Remaining, m.RAM.Transferred
	w.last.Throttled = m.Throttle
	if now.Sub(w.marks[1].at) >= rateSpan {
		w.marks = [2]copyMark{w.marks[1], {now, w.last.Sent}}
	}
	if span := now.Sub(w.marks[0].at); span >= time.Second {
		w.last.Rate = int64(float64(w.last.Sent-w.marks[0].sent) / span.Seconds())
	}
	if n := m.RAM.DirtyRate * m.RAM.PageSize; n != w.changes { // QEMU's figure is of one pass over the memory, which may be short
		if w.changes = n; w.last.Changes != 0 {
			n = (3*w.last.Changes + n) / 4
		}
		w.last.Changes = n
	}
	w.keep()
	if !w.raiseDowntime(now, time.Duration(w.v.maxPause.Load())) {
		return nil
	}
	return w.v.mon.Run(ctx, "migrate-set-parameters", map[string]int{"downtime-limit": w.downtime}, nil)
}

// raiseDowntime reports whether it has changed the downtime.
func (w *copyWatch) raiseDowntime(now time.Time, maxPause time.Duration) bool {
	if w.last.Changes == 0 {
		// QEMU is in its first pass over the memory, whose length says nothing about the VM's
		// changes.
		w.raise = now.Add(downtimeStep)
		return false
	}
	most := downtimeMost
	switch {
	case w.last.Throttled >= throttleMost:
		most = downtimeLast
	case maxPause > 0:
		most = min(most, int(maxPause.Milliseconds())*2/3) // the rest is for the devices' state and the secondary's start
	}
	if w.downtime >= most || now.Before(w.raise) {
		return false
	}
	w.downtime, w.raise = min(2*w.downtime, most), now.Add(downtimeStep)
	return true
}

func (w *copyWatch) keep() {
	c := w.last
	w.v.copied.Store(&c)
}

// endThrottle keeps checkpoints from taking processor time from the VM. QEMU 7.2 can turn
// auto-converge off in COLO. Later versions refuse that, but accept other limits, with which the
// throttle takes at most a hundredth of the time.
func (v *QEMU) endThrottle(ctx context.Context) error {
	err := v.setCapability(ctx, capability{"auto-converge", false})
	var no *Error
	if errors.As(err, &no) && no.Cause == nil {
		err = v.mon.Run(ctx, "migrate-set-parameters", throttleParameters(false), nil)
	}
	if err != nil {
		return fmt.Errorf("give the VM all its processor time: %w", err)
	}
	return nil
}
