package supervise

import (
	"context"
	"errors"
	"time"

	"colod/coordinator/internal/devices"
	"colod/coordinator/platform"
)

// vmWatch watches one VM.
type vmWatch struct {
	vm    platform.Monitored
	waits func() (state bool, disk Awaits)

	start time.Time
	judge HangJudge
	due   bool // a reply that was given up is still to come
}

// WatchVM has the pair's VM watched until the returned function is called. waits reports whether it may be waiting for the other node's VM, in a
// checkpoint, and what it may be waiting for of the other node's disk; hung is told why it hangs, and whether by that disk.
func (p *Pair) WatchVM(vm platform.Monitored, waits func() (state bool, disk Awaits), hung func(reason string, disk bool)) (end func()) {
	if p.by == nil {
		return func() {}
	}
	w := &vmWatch{vm: vm, waits: waits, start: time.Now()}
	return p.by.Add(Part{
		Name: PairPart(p.Pair, "vm"), Every: HangLook, Limit: 2 * time.Second, Check: w.checkVM,
		Again: 2 * time.Second,
		onFailure: func(err error) {
			if disk := new(peerDiskError); errors.As(err, &disk) {
				hung(disk.reason, true)
				return
			}
			hung("the VM does not answer: "+err.Error(), false)
		},
	})
}

// peerDiskError is a VM that hangs because of the other node's disk. The log gets the whole text.
// The pair's state machine gets only the reason, because it names that node itself.
type peerDiskError struct{ reason string }

func (e *peerDiskError) Error() string { return "the other node's disk: " + e.reason }

// checkVM looks once at the VM. Its threads are only read while its monitor is silent, because that is most of what a look costs.
func (w *vmWatch) checkVM(ctx context.Context) error {
	v, alive := vitals{Answered: true}, true
	if w.pingMonitor(ctx) {
		w.tendThreads(ctx)
	} else if v, alive = ReadProcess(w.vm.PID()); !alive {
		return nil // others tell of that
	}
	v.Waits, v.Awaits = w.waits()
	reason, by := w.judge.Look(time.Since(w.start), v)
	switch {
	case by == OtherDisk:
		return Certain(&peerDiskError{reason})
	case by == ThisVM:
		return Certain(errors.New(reason))
	case reason != "":
		return errors.New(reason)
	}
	return nil
}

// pingMonitor asks the monitor for a sign of life, unless it owes an answer already: a
// monitor that does not answer must not be given a queue. A late answer is as
// good as another.
func (w *vmWatch) pingMonitor(ctx context.Context) bool {
	if w.vm.Unanswered() > 0 {
		w.due = true
		return false
	}
	if w.due {
		w.due = false
		return true
	}
	ctx, cancel := context.WithTimeout(ctx, platform.AskTimeout)
	defer cancel()
	_, err := w.vm.QueryStatus(ctx)
	return err == nil
}

// tendThreads sees to the threads of a VM whose monitor answers.
func (w *vmWatch) tendThreads(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, platform.AskTimeout)
	defer cancel()
	w.vm.Tend(ctx)
}

// WatchDevices calls broken for devices that QEMU gives up in a secondary, until ctx ends. A device that was broken from the start is the
// primary's, and the secondary a true copy. copied reports whether the VM is a secondary.
//
// Deprecated: colod first tries to repair such a device.
func WatchDevices(ctx context.Context, vm platform.Devices, copied func() bool, broken func(reason string)) {
	(&devices.Watch{VM: vm, Copied: copied, Broken: broken}).Run(ctx)
}
