package supervise

import (
	"fmt"
	"time"

	"colod/internal/sys/diskflow"
)

// HangLook is the interval at which a VM is checked.
const HangLook = 200 * time.Millisecond

// How long a VM must be unresponsive to count as hung. A process that was stopped by a signal
// certainly does nothing. Any other gets twice as long: it may be waiting inside QEMU for a stopped
// VM on the other host, and that host should detect its own VM first.
const (
	hangStopped = 2 * time.Second
	hangAfter   = 4 * time.Second
)

// How long the other host's disk may leave a request unanswered before it counts as failed.
// diskPause applies if the whole VM waits for it. It is shorter than a checkpoint may take, so that
// the disk is named as the cause. Otherwise diskAfter applies. For those who keep a slow secondary
// it is diskKept, which is Linux's timeout for a SCSI disk (SD_TIMEOUT in drivers/scsi/sd.h).
const (
	diskPause = 8 * time.Second
	diskAfter = 12 * time.Second
	diskKept  = 30 * time.Second
)

// vitals is the result of one check of a VM. CPU, Stopped and Runnable are read only if the monitor
// has not responded.
type vitals struct {
	Answered bool   // the monitor has responded since the last check
	CPU      uint64 // processor time of all threads, in any unit: only changes count
	Stopped  bool   // the process is stopped, by a signal or a debugger
	Runnable bool   // a thread is running, or waits for a processor
	Waits    bool   // it may be waiting for the other host's VM, in a checkpoint
	IsSent   bool   // it has sent all of its first copy, and is paused until the secondary has opened its disks
	Awaits
	usage usage
}

// Awaits describes how a VM depends on the other host's disk at the moment.
type Awaits struct {
	// Request is the number of the oldest unanswered request to that disk, or 0.
	Request uint64
	// Pause is set while the guest is being paused, as for a checkpoint. Both VMs must finish all
	// requests first.
	Pause bool
	// Copying is set while the guest's memory is copied. The other host's QEMU is slow to handle
	// requests then.
	Copying bool
	// Backlog tells a slow disk from a busy one.
	Backlog diskflow.Backlog
	// KeepSlow is the setting keep_slow_secondary.
	KeepSlow bool
	// IsSecondary says that the other host's VM depends on this one instead.
	IsSecondary bool
}

// Blame is the cause of a VM's hang.
type Blame uint8

// The causes.
const (
	Nothing   Blame = iota // the VM does not hang
	ThisVM                 // the VM itself, or this host's disk
	OtherDisk              // the other host's disk, so this VM must continue without it
	thisHost               // the VM runs, but a part of its host is sick
)

// HangJudge decides from periodic checks whether a VM hangs. That is so if its monitor does not
// respond, its process uses no processor time, and it is not just waiting for the other host. All
// three must hold for the whole period. It also finds a sick part that only slows the VM.
//
// The judge is pure. Each check adds at most 2*HangLook to its durations, so a pause of colod
// itself is not held against the VM.
type HangJudge struct {
	began  bool          // Look was called before
	looked time.Duration // the time of the last call
	cpu    uint64        // vitals.CPU at the last call

	silent  time.Duration // how long the monitor has not responded
	still   time.Duration // how long the VM has also been idle, and not in a checkpoint; <= silent
	stopped time.Duration // how long its process has also been stopped; <= silent

	request uint64        // the oldest unanswered request to the other host's disk, or 0
	owed    time.Duration // how long that request has been the oldest
	pausing time.Duration // how long Awaits.Pause has been set
	sent    time.Duration // how long vitals.IsSent has been set
	lag     diskflow.Lag  // how far that disk is behind a healthy one
	strain  strain        // how far this host is
}

// Look takes the result of a check, and returns the cause if the VM hangs. With Nothing, a reason
// that is not empty describes a delay that may become a hang.
//
// Every write goes to the disks of both hosts. When QEMU pauses the guest, it waits for all writes
// with its main lock held. So a VM that waits for the other host's disk looks like one that hangs.
func (j *HangJudge) Look(now time.Duration, v vitals) (reason string, by Blame) {
	step := min(max(now-j.looked, 0), 2*HangLook)
	j.looked = now
	if v.Request != 0 || v.Waits {
		j.strain.remote += step
	}
	if v.usage.span != 0 {
		j.strain.addUsage(v.usage)
	}
	if v.Copying && !v.IsSecondary { // the copy loads the disk, and the new secondary gets the time to show its own health
		j.strain.disk, j.strain.owed = 0, 0
	}
	reason, by = j.judgeWaits(step, v)
	if sickness := j.strain.explainSickness(v.IsSecondary || v.Copying); by == Nothing && sickness != "" && !v.KeepSlow {
		return sickness, thisHost
	}
	return reason, by
}

// judgeWaits decides on a silent monitor, and on the other host's disk.
func (j *HangJudge) judgeWaits(step time.Duration, v vitals) (reason string, by Blame) {
	if v.Request == 0 || v.Request != j.request {
		j.request, j.owed = v.Request, 0
	} else {
		j.owed += step
	}
	count := func(d *time.Duration, on bool) {
		if on {
			*d += step
		} else {
			*d = 0
		}
	}
	count(&j.pausing, v.Pause)
	count(&j.sent, v.IsSent && v.Copying)
	patience, longest := diskPause, diskAfter
	if v.KeepSlow {
		longest = diskKept
	}
	if j.sent >= patience && !v.KeepSlow || j.sent >= longest {
		return fmt.Sprintf("the secondary has not opened its images and overlays %s after the copy", roundDuration(j.sent)), OtherDisk
	}
	if v.Copying {
		patience = longest
	}
	if v.KeepSlow || v.Backlog.Answers == 0 {
		j.lag = diskflow.Lag{}
	} else if why := j.lag.Look(step, v.Backlog, v.Copying); why != "" {
		return why, OtherDisk
	}
	if !j.began || v.Answered {
		j.began, j.cpu = true, v.CPU
		j.silent, j.still, j.stopped = 0, 0, 0
		if j.owed >= longest || j.owed >= patience && j.pausing >= patience {
			return fmt.Sprintf("it has not answered a request for %s", roundDuration(j.owed)), OtherDisk
		}
		return "", Nothing
	}
	count(&j.silent, true)
	count(&j.stopped, v.Stopped)
	count(&j.still, v.CPU == j.cpu && !v.Runnable && !v.Waits && !v.Backlog.IsUnlogging)
	j.cpu = v.CPU
	switch {
	case j.stopped >= hangStopped:
		return fmt.Sprintf("its process is stopped since %s, and its monitor is silent", roundDuration(j.stopped)), ThisVM
	case j.owed >= longest, j.silent >= patience && j.owed >= patience:
		return fmt.Sprintf("it has not answered a request for %s", roundDuration(j.owed)), OtherDisk
	case j.still >= hangAfter && j.request == 0 && v.Backlog.IsFlushing:
		return fmt.Sprintf("QEMU has waited %s for the flush of a copy", roundDuration(j.still)), OtherDisk
	case j.still >= hangAfter && j.request == 0:
		return fmt.Sprintf("its monitor is silent and its process has used no processor for %s", roundDuration(j.still)), ThisVM
	case j.silent >= time.Second && (v.Waits || j.request != 0):
		return fmt.Sprintf("its monitor is silent for %s; it waits for the other host", roundDuration(j.silent)), Nothing
	case j.silent >= time.Second:
		return fmt.Sprintf("its monitor is silent for %s", roundDuration(j.silent)), Nothing
	}
	return "", Nothing
}

func roundDuration(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }

// Limits of DeafJudge.
const (
	silenceCheckpoints = 5
	silenceTime        = 3 * time.Second

	// If checkpoint.max_pause makes the interval shorter than the comparison timeout, no checkpoint
	// is caused by a timeout. The secondary then had less time for each response, so it gets more
	// chances.
	silenceUnanswered     = 10
	silenceUnansweredTime = 10 * time.Second

	// bootTime is how long a guest counts as booting after its start. It then sends a few frames,
	// at times that depend on its speed. The secondary may be late with each of them, and every
	// resulting checkpoint delays it again.
	bootTime = time.Minute
)

// Outputs holds the counters of a protected primary's data path at one check. They count from an
// arbitrary start.
type Outputs struct {
	Session  string // the session that they belong to; "" if there is none
	Boots    uint64 // starts and resets of the guest on this host
	Silences uint64 // checkpoints because the secondary did not match the primary's output
	Heard    uint64 // frames that the secondary has sent
	Said     uint64 // frames of the primary that were released

	// Unanswered counts the checkpoints, of any cause, before which output had waited long for the
	// secondary.
	Unanswered uint64
}

// DeafJudge decides whether the secondary has stopped sending. That is so if several checkpoints in
// a row were caused by its missing output, and it has sent nothing after any of them, while the
// primary kept sending. Checkpoints of other causes also count if output had waited before them,
// but more of them are needed. Nothing is decided while the guest boots. The judge is pure.
type DeafJudge struct {
	last     Outputs       // the counters at the last call of Look
	row      uint64        // growth of Silences since the secondary last sent a frame
	waits    uint64        // growth of Unanswered since then
	since    time.Duration // when the first of these checkpoints was seen
	released uint64        // Outputs.Said just before that
	booted   time.Duration // the time until which the guest counts as booting
}

// Look takes the counters at a check, and reports whether the secondary has stopped sending.
// Otherwise, a reason that is not empty describes a suspicion.
func (j *DeafJudge) Look(now time.Duration, o Outputs) (reason string, isSilent bool) {
	last := j.last
	j.last = o
	if o.Boots != last.Boots {
		j.booted = now + bootTime
	}
	restarted := o.Session != last.Session || o.Silences < last.Silences || o.Unanswered < last.Unanswered
	if now < j.booted || o.Session == "" || restarted || o.Heard != last.Heard {
		j.row, j.waits = 0, 0
		return "", false
	}
	if j.row+j.waits == 0 {
		j.since, j.released = now, last.Said
	}
	j.row += o.Silences - last.Silences
	j.waits += o.Unanswered - last.Unanswered
	silent := now - j.since
	if j.waits >= silenceUnanswered && silent >= silenceUnansweredTime {
		return fmt.Sprintf("it has sent nothing for %s, in which output waited for it before %d checkpoints", roundDuration(silent), j.waits), true
	}
	if j.row == 0 {
		return "", false
	}
	reason = fmt.Sprintf("it has sent nothing for %s, which caused %d checkpoints", roundDuration(silent), j.row)
	return reason, j.row >= silenceCheckpoints && silent >= silenceTime && o.Said > j.released
}
