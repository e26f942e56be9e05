package supervise

import (
	"fmt"
	"math"
	"time"

	"colod/coordinator/driver/supervise/lag"
	"colod/qmp/disk/diskflow"
)

// This file has two judges, which only compute. HangJudge decides whether a QEMU hangs or is held
// back, from the checks in qemu.go. DeafJudge decides whether the secondary has stopped sending,
// from the counters that vm.go reads.
//
// A QEMU "hangs" if it does nothing at all. The VM is "held back" if it runs, but a slow processor
// or disk of either host keeps it waiting. The monitor is QEMU's control connection (QMP).
//
// A "part" is what is slow, such as this host's processor or the other host's disk (lag.Part), and
// a verdict names a part and the reason. Strain is the time that QEMU has waited for a part of this
// host, minus all other time (strain.go). So strain grows only while QEMU waits more than half of
// the time. Lag is a similar sum of the VM's waits for the other host (package lag).

// HangLook is the interval at which a QEMU is checked.
const HangLook = 200 * time.Millisecond

// How long a QEMU must be unresponsive to count as hung. A process that was stopped by a signal
// certainly does nothing. Any other gets twice as long: it may be waiting for a stopped QEMU on the
// other host, and that host should detect its own QEMU first.
const (
	hangStopped = 2 * time.Second
	hangAfter   = 4 * time.Second
)

// hangBlocked is how long a primary's disk must have completed nothing before a QEMU that waits for
// it counts as hung. A disk that is only slow is no reason to move the VM.
const hangBlocked = 8 * time.Second

// vitals is the result of one check of a QEMU. CPU, Stopped, Runnable and Blocked are read only if
// the monitor has not responded, or in a checkpoint.
type vitals struct {
	Answered bool   // the monitor has responded since the last check
	CPU      uint64 // processor time of all threads, in any unit: only changes count
	Stopped  bool   // the process is stopped, by a signal or a debugger
	Runnable bool   // a thread is running, or waits for a processor
	Blocked  bool   // a thread waits in the kernel, as for a disk
	Waits    bool   // QEMU may be waiting for the other host's QEMU, in a checkpoint
	// IsSent says that QEMU has sent all of its first copy, and is paused until the secondary has
	// opened its disks.
	IsSent bool
	Awaits
	usage usage // what QEMU has got of this host; read only every strainLook
}

// Awaits describes how a QEMU depends on the other host at the moment.
type Awaits struct {
	// Request is the number of the oldest unanswered request to the other host's disk, or 0.
	Request uint64
	// Pause is set while the VM is being paused, as for a checkpoint. Both QEMUs must finish all
	// requests first.
	Pause bool
	// Copying is set while the VM's memory is copied. The other host's QEMU is slow to handle
	// requests then.
	Copying bool
	// Backlog tells a slow disk from a busy one.
	Backlog diskflow.Backlog
	// KeepSlow is the setting keep_slow_secondary: a secondary is kept although it is slow.
	KeepSlow bool
	// IsSecondary says that the other host's QEMU depends on this one instead.
	IsSecondary bool
	// Session has the waits for checkpoints and for the secondary's output.
	Session lag.Session
}

// Blame is the cause of a QEMU's hang.
type Blame uint8

// The causes.
const (
	Nothing Blame = iota // QEMU does not hang
	ThisVM               // this host's QEMU, or this host's disk
	// OtherDisk is the other host's disk or QEMU, so the VM must continue without that host.
	OtherDisk
	thisHost // QEMU runs, but a part of this host holds the VM back
)

// HangJudge decides from periodic checks whether a QEMU hangs. That is so if its monitor does not
// respond, its process uses no processor time, and it is not just waiting for the other host. All
// three must hold for the whole period. The judge also finds a part that only holds the VM back.
//
// The judge is pure. Each check adds at most 2*HangLook to its durations, so a pause of colod
// itself is not held against QEMU.
type HangJudge struct {
	began  bool          // Look was called before
	looked time.Duration // the time of the last call
	cpu    uint64        // vitals.CPU at the last call

	silent  time.Duration // how long the monitor has not responded
	still   time.Duration // how long QEMU has also been idle, and not in a checkpoint; <= silent
	stopped time.Duration // how long its process has also been stopped; <= silent

	answers uint64        // Backlog.Answers at the last call
	quiet   time.Duration // how long that number has been the same

	other   lag.Judge   // judges the other host
	strain  strain      // judges this host
	verdict lag.Verdict // of the last call, on a part that holds the VM back
}

// Look takes the result of a check, and returns the cause if QEMU hangs or is held back. With
// Nothing, a reason that is not empty describes a delay that may become a hang.
//
// Every write goes to the disks of both hosts. When QEMU pauses the VM, it waits for all writes
// with its main lock held. So a QEMU that waits for the other host's disk looks like one that
// hangs.
func (j *HangJudge) Look(now time.Duration, v vitals) (reason string, by Blame) {
	step := min(max(now-j.looked, 0), 2*HangLook)
	j.looked = now
	j.verdict = j.judgePace(step, v)
	reason, isHung := j.judgeSilence(step, v)
	switch {
	// A secondary that waits for its own disk is reported as slow, and not as hung. The primary
	// decides whether that harms the VM.
	case isHung && v.IsSecondary && v.Blocked && !v.Stopped:
		j.verdict = lag.Verdict{Part: lag.OwnDisk, Reason: "its disk is too slow: QEMU waits for its images or overlays, and " + reason}
	case isHung:
		j.verdict = lag.Verdict{}
		return reason, ThisVM
	}
	switch j.verdict.Part {
	case lag.None:
		return reason, Nothing
	case lag.OtherDisk, lag.OtherQEMU:
		return j.verdict.Reason, OtherDisk
	}
	return j.verdict.Reason, thisHost
}

// judgePace finds a part of either host that holds the VM back. A verdict on the other host comes
// first. With keep_slow_secondary, this host's strain gives no verdict.
func (j *HangJudge) judgePace(step time.Duration, v vitals) lag.Verdict {
	s := lag.Sample{Session: v.Session, Disks: v.Backlog, IsPaused: v.Pause, IsCopying: v.Copying, IsOpening: v.IsSent && v.Copying, KeepSlow: v.KeepSlow}
	// A QEMU that lacks processor time gets little done even while it does not wait for the other
	// host. IsStarved keeps that time from reducing the lag. secondaryStrain is the shorter of the
	// two limits of strain, and is used here for either role.
	s.Disks.Oldest, s.IsStarved = v.Request, j.strain.processor >= secondaryStrain
	// The flush has no number in Request, so a number that no request has stands in for it.
	if v.isAwaitingCopyFlush() {
		s.Disks.Oldest = math.MaxUint64
	}
	// Turn says which QEMU a checkpoint waits for. If the driver cannot tell, this QEMU's threads
	// do: if they neither work nor wait for this host, they wait for the other one.
	switch {
	case s.Turn != lag.EitherTurn:
	case v.Stopped, v.Runnable:
		s.Turn = lag.OwnTurn
	case v.Blocked: // an unprotected VM would wait for that disk too
		s.Turn = lag.NoCheckpoint
	default:
		s.Turn = lag.OtherTurn
	}
	// Time spent waiting for the other host is not held against this host's disk.
	if v.Request != 0 || v.Waits {
		j.strain.remote += step
	}
	if v.usage.span != 0 {
		j.strain.addUsage(v.usage)
		j.strain.addAnswers(v.Session)
	}
	if v.Copying && !v.IsSecondary { // the copy loads the disk
		j.strain.disk, j.strain.owed = 0, 0
	}
	if verdict := j.other.Look(step, s); verdict.Part != lag.None || v.KeepSlow {
		return verdict
	}
	// The shorter limit applies to a secondary, and during a copy, which can be made later.
	return j.strain.findSickness(v.IsSecondary || v.Copying, j.other.Lag())
}

// isAwaitingCopyFlush reports whether QEMU may be blocked by the flush that ends a copy of the
// disks.
func (v vitals) isAwaitingCopyFlush() bool {
	return !v.Answered && v.Request == 0 && v.Backlog.IsFlushing
}

// judgeSilence decides whether a QEMU whose monitor does not respond hangs.
func (j *HangJudge) judgeSilence(step time.Duration, v vitals) (reason string, isHung bool) {
	count := func(d *time.Duration, on bool) {
		if on {
			*d += step
		} else {
			*d = 0
		}
	}
	count(&j.quiet, v.Backlog.Answers == j.answers)
	j.answers = v.Backlog.Answers
	if !j.began || v.Answered {
		j.began, j.cpu = true, v.CPU
		j.silent, j.still, j.stopped = 0, 0, 0
		return "", false
	}
	isWaiting := v.Waits || v.Request != 0 || v.isAwaitingCopyFlush()
	count(&j.silent, true)
	count(&j.stopped, v.Stopped)
	// QEMU is idle for a good reason in a checkpoint, and while IsUnlogging is set. The latter
	// means that the activity log, the primary's list of written disk regions, has failed. The VM's
	// write then waits until both hosts have stopped relying on that log (package storage).
	count(&j.still, v.CPU == j.cpu && !v.Runnable && !v.Waits && !v.Backlog.IsUnlogging)
	j.cpu = v.CPU
	// QEMU waits in the kernel, but writes have been completed within hangBlocked.
	isDiskOnlySlow := v.Blocked && j.answers > 0 && j.quiet < hangBlocked
	switch {
	case j.stopped >= hangStopped:
		return fmt.Sprintf("its process is stopped since %s, and its monitor is silent", roundDuration(j.stopped)), true
	case j.still >= hangAfter && !isWaiting && !isDiskOnlySlow:
		return fmt.Sprintf("its monitor is silent and its process has used no processor for %s", roundDuration(j.still)), true
	case j.silent >= time.Second && isWaiting:
		return fmt.Sprintf("its monitor is silent for %s; it waits for the other host", roundDuration(j.silent)), false
	case j.silent >= time.Second:
		return fmt.Sprintf("its monitor is silent for %s", roundDuration(j.silent)), false
	}
	return "", false
}

func roundDuration(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }

// Limits of DeafJudge.
const (
	// The secondary counts as silent after this many checkpoints for its missing output, over at
	// least this time.
	silenceCheckpoints = 5
	silenceTime        = 3 * time.Second

	// If checkpoint.max_pause makes the interval shorter than the comparison timeout, no checkpoint
	// is caused by a timeout. The secondary then had less time for each response, so it gets more
	// chances.
	silenceUnanswered     = 10
	silenceUnansweredTime = 10 * time.Second

	// bootTime is how long a VM counts as booting after its start. It then sends a few frames, at
	// times that depend on its speed. The secondary may be late with each of them, and every
	// resulting checkpoint delays it again.
	bootTime = time.Minute
)

// Outputs holds the counters of a protected primary's data path at one check. They count from an
// arbitrary start. A session is the time in which one primary and one secondary belong together.
type Outputs struct {
	Session  string // the session that they belong to; "" if there is none
	Boots    uint64 // starts and resets of the VM on this host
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
// but more of them are needed. Nothing is decided while the VM boots. The judge is pure.
type DeafJudge struct {
	last     Outputs       // the counters at the last call of Look
	row      uint64        // growth of Silences since the secondary last sent a frame
	waits    uint64        // growth of Unanswered since then
	since    time.Duration // when the first of these checkpoints was seen
	released uint64        // Outputs.Said just before that
	booted   time.Duration // the time until which the VM counts as booting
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
	// Counting begins again while the VM boots, without a session, with new counters, and whenever
	// the secondary has sent a frame.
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
