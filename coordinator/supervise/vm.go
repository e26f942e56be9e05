package supervise

import (
	"context"
	"errors"
	"time"

	"colod/coordinator/internal/devices"
	"colod/coordinator/platform"
)

// vmWatch checks whether one QEMU hangs.
type vmWatch struct {
	vm    platform.Monitored               // the QEMU process and its monitor
	waits func() (state bool, disk Awaits) // see WatchVM

	start time.Time  // the origin of the judge's time
	judge HangJudge  // decides from the results of the checks
	meter usageMeter // of this host
	due   bool       // a monitor command has timed out, and its reply is outstanding
}

// WatchVM checks whether vm hangs, until the returned function is called. waits reports whether the
// VM may be waiting for the other host's VM in a checkpoint, and how it depends on the other host's
// disk. hung receives the reason for a hang, and whether that disk is the cause.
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
			if errors.As(err, new(sickHostError)) {
				hung(err.Error(), false)
				return
			}
			hung("the VM does not answer: "+err.Error(), false)
		},
	})
}

// peerDiskError means that a VM hangs because of the other host's disk. The log gets the whole
// text. The VM's state machine gets only the reason, because it names that host itself.
type peerDiskError struct{ reason string }

func (e *peerDiskError) Error() string { return "the other host's disk: " + e.reason }

// sickHostError names the part of this host that slows the VM.
type sickHostError string

func (e sickHostError) Error() string { return string(e) }

// checkVM checks the VM once. It reads the threads' state once a second, or if the monitor does not
// respond, because that is the most expensive part.
func (w *vmWatch) checkVM(ctx context.Context) error {
	v, alive := vitals{Answered: true}, true
	if state, isAnswered := w.pingMonitor(ctx); isAnswered {
		v.IsSent = state == "finish-migrate"
		w.tendThreads(ctx)
	} else if v, alive = ReadProcess(w.vm.PID()); !alive {
		return nil // the end of the process is reported elsewhere
	}
	v.Waits, v.Awaits = w.waits()
	isReplicating := v.Backlog.Answers > 0
	if time.Since(w.meter.at) >= strainLook && (v.Answered || time.Since(w.meter.at) >= 2*strainLook) {
		if v.usage = w.meter.readProcess(w.vm.PID()); v.Answered && isReplicating {
			v.usage.disk = w.meter.readDisks(ctx, w.vm)
		}
	}
	reason, by := w.judge.Look(time.Since(w.start), v)
	switch {
	case by == OtherDisk:
		return Certain(&peerDiskError{reason})
	case by == thisHost:
		return Certain(sickHostError(reason))
	case by == ThisVM:
		return Certain(errors.New(reason))
	case reason != "":
		return errors.New(reason)
	}
	return nil
}

// pingMonitor reports whether the monitor responds. It sends no command while one is unanswered, so
// that commands do not pile up. A late reply counts as a response, without a run state.
func (w *vmWatch) pingMonitor(ctx context.Context) (state string, isAnswered bool) {
	if w.vm.Unanswered() > 0 {
		w.due = true
		return "", false
	}
	if w.due {
		w.due = false
		return "", true
	}
	ctx, cancel := context.WithTimeout(ctx, platform.AskTimeout)
	defer cancel()
	st, err := w.vm.QueryStatus(ctx)
	return st.Status, err == nil
}

// tendThreads lets a VM whose monitor responds adjust its threads; see platform.Monitored.
func (w *vmWatch) tendThreads(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, platform.AskTimeout)
	defer cancel()
	w.vm.Tend(ctx)
}

// WatchDevices calls broken for each device that QEMU marks as broken in a secondary, until ctx
// ends. A device that was broken from the start is ignored: it is broken in the primary too, so the
// secondary is a true copy. copied reports whether the VM is a secondary.
//
// Deprecated: colod first tries to repair such a device.
func WatchDevices(ctx context.Context, vm platform.Devices, copied func() bool, broken func(reason string)) {
	(&devices.Watch{VM: vm, Copied: copied, Broken: broken}).Run(ctx)
}
