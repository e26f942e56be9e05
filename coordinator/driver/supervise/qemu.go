package supervise

import (
	"context"
	"errors"
	"sync/atomic"
	"time"

	"colod/coordinator/driver/supervise/lag"
	"colod/coordinator/host/platform"
)

// This file watches one QEMU for two kinds of trouble. QEMU "hangs" if its monitor does not
// respond, it uses no processor time, and it is not just waiting for the other host. The VM is
// "held back" if a disk or the processors of this host, or the disk or QEMU of the other host, are
// too slow. A verdict (package lag) names that slow component.
//
// A Part is one periodic check of the Supervisor, with its own entry in the status. There are two
// here. The part "vm" takes all measurements, and fails for a hang. The part partPace only shows
// the last verdict. An error that is marked Certain fails a part at once, and other errors do not
// fail these two parts.

// qemuWatch checks whether one QEMU hangs.
type qemuWatch struct {
	qemu  platform.Monitored               // the QEMU process and its monitor
	waits func() (state bool, disk Awaits) // see WatchQEMU

	start time.Time  // the origin of the judge's time
	judge HangJudge  // decides from the results of the checks
	meter usageMeter // reads what QEMU gets of this host
	due   bool       // a monitor command has timed out, and its reply is outstanding

	checkStall func(time.Duration) string // see VMOptions
	stall      string                     // its last result

	verdict atomic.Pointer[paceError] // of the last check; nil if nothing holds the VM back
	fail    func(error)               // fails the part partPace, which shows the verdict
}

// WatchQEMU checks whether a QEMU hangs or is held back, until the returned function is called.
// waits reports whether QEMU may be waiting for the other host's QEMU in a checkpoint, and how it
// depends on the other host. hung receives the reason for a hang. VMOptions.HeldBack receives the
// verdict on a slow part.
func (p *VM) WatchQEMU(qemu platform.Monitored, waits func() (state bool, disk Awaits), hung func(reason string)) (end func()) {
	if p.by == nil {
		return func() {}
	}
	// Slowness has a part of its own, so that nothing reports it as a hang of this host's QEMU.
	paceName := VMPart(p.VM, partPace)
	w := &qemuWatch{qemu: qemu, waits: waits, checkStall: p.CheckStall, start: time.Now(), fail: func(err error) { p.by.Recheck(paceName, err) }}
	endPace := p.by.Add(Part{
		Name: paceName, Every: 2 * time.Second, Limit: time.Second, Check: w.checkPace, Again: 500 * time.Millisecond,
		onFailure: func(err error) {
			if held, ok := errors.AsType[*paceError](err); ok {
				p.HeldBack(held.Verdict)
			}
		},
	})
	endQEMU := p.by.Add(Part{
		Name: VMPart(p.VM, "vm"), Every: HangLook, Limit: 2 * time.Second, Check: w.checkQEMU, Again: 2 * time.Second,
		Tell: func(reason string) { hung("the VM does not answer: " + reason) },
	})
	return func() { endQEMU(); endPace() }
}

// paceError means that a part holds the VM back. The status and the log get the whole text. The
// pair machine gets only the verdict, because it names the host itself.
type paceError struct{ lag.Verdict }

func (e *paceError) Error() string {
	switch e.Part {
	case lag.OtherDisk:
		return "the other host's disk: " + e.Reason
	case lag.OtherQEMU:
		return "QEMU on the other host: " + e.Reason
	}
	return "this host: " + e.Reason
}

// checkPace returns the verdict of the last checkQEMU.
func (w *qemuWatch) checkPace(context.Context) error {
	if held := w.verdict.Load(); held != nil {
		return Certain(held)
	}
	return nil
}

// checkQEMU checks QEMU once. Reading the state of its threads is the most expensive part, so that
// is done only when it is needed.
func (w *qemuWatch) checkQEMU(ctx context.Context) error {
	// The waits are read before the monitor is asked, because its answer comes when a wait has just
	// ended.
	waits, awaits := w.waits()
	var v vitals
	// The turn says which of the two QEMUs a checkpoint is waiting for. With EitherTurn the driver
	// does not know, and only the state of this QEMU's threads can tell.
	isTurnUnknown := awaits.Session.Turn == lag.EitherTurn
	if isTurnUnknown {
		v, _ = ReadProcess(w.qemu.PID())
	}
	var used usage
	if time.Since(w.meter.at) >= strainLook {
		used = w.meter.readProcess(w.qemu.PID())
		if w.checkStall != nil {
			w.stall = w.checkStall(used.blocked)
		}
	}
	state, isAnswered := w.pingMonitor(ctx)
	if isAnswered {
		w.tendThreads(ctx)
	} else if !isTurnUnknown {
		var alive bool
		if v, alive = ReadProcess(w.qemu.PID()); !alive {
			return nil // the end of the process is reported elsewhere
		}
	}
	// The disks are measured together with the processor time, but only if the monitor responds and
	// the session has carried a write or a flush.
	if used.span != 0 && isAnswered && awaits.Backlog.Answers > 0 {
		used.disk = w.meter.readDisks(ctx, w.qemu)
	}
	// In the run state finish-migrate, QEMU has sent all of its first copy, and is paused until the
	// secondary has opened its disks.
	v.Answered, v.IsSent, v.Waits, v.Awaits, v.usage = isAnswered, state == "finish-migrate", waits, awaits, used
	reason, blame := w.judge.Look(time.Since(w.start), v)
	if w.stall != "" { // the monitor may still respond
		reason, blame = w.stall, ThisVM
	}
	// ThisVM means that this host's QEMU hangs. Any other blame means that the VM is held back,
	// which fails only partPace. A reason with the blame Nothing is a delay that may become a hang.
	if blame == Nothing || blame == ThisVM {
		w.verdict.Store(nil)
	}
	switch {
	case blame == ThisVM:
		return Certain(errors.New(reason))
	case blame != Nothing:
		held := &paceError{w.judge.verdict}
		w.verdict.Store(held)
		w.fail(held)
	case reason != "":
		return errors.New(reason)
	}
	return nil
}

// pingMonitor reports whether the monitor responds. It sends no command while one is unanswered, so
// that commands do not pile up. A late reply counts as a response, without a run state.
func (w *qemuWatch) pingMonitor(ctx context.Context) (state string, isAnswered bool) {
	if w.qemu.Unanswered() > 0 {
		w.due = true
		return "", false
	}
	if w.due {
		w.due = false
		return "", true
	}
	ctx, cancel := context.WithTimeout(ctx, platform.AskTimeout)
	defer cancel()
	st, err := w.qemu.QueryStatus(ctx)
	return st.Status, err == nil
}

// tendThreads lets a QEMU whose monitor responds adjust its threads; see platform.Monitored.
func (w *qemuWatch) tendThreads(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, platform.AskTimeout)
	defer cancel()
	w.qemu.Tend(ctx)
}
