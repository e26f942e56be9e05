// Package lag judges a secondary by its effect: how long the VM and its clients wait for the other
// host, whatever the cause is there. It only computes; package supervise gives it the samples.
//
// The judge keeps a sum, the lag. Time in which the VM waits for the other host adds to the lag,
// and other time is subtracted. So is an allowance for each checkpoint and disk request that the
// other host completes. That host is too slow when the lag reaches [MostLag].
//
// Each kind of wait has an account, and an allowance cancels only waits for the work that earned
// it. Otherwise a VM that writes much would keep a starved secondary, and one that changes much
// memory would keep a dying disk.
//
// For example, each checkpoint waits 1 s for the secondary, and the VM then runs for 0.25 s. Each
// round adds 1 s to the lag, and subtracts 0.25 s of running and an allowance of 0.25 s. If the
// checkpoints are small, the lag grows by 0.5 s per round.
//
// The lag grows slowly if the waits are only a little longer than the rest of the time. So the
// other host is also too slow if it stalls all clients for mostStalled (isStalled).
//
// A third rule is independent of the lag: the other host is silent if one disk request stays
// unanswered for too long (limitSilence).
package lag

import (
	"fmt"
	"time"

	"colod/qmp/disk/diskflow"
)

// MostLag is the lag at which the other host counts as too slow. Time without a wait is subtracted
// from the lag, so a VM that keeps half of its speed stays protected.
const MostLag = 12 * time.Second

// mostStalled is how long the other host may keep all clients stalled. It leaves some time for the
// first stall to come, so that a sick host is given up within 30 s.
const mostStalled = 20 * time.Second

// mostSluggish replaces mostStalled for a sluggish secondary. It is shorter, because the spell of
// such a host, which is its present period of lag or stalls, may end and begin again several times
// in its first seconds.
const mostSluggish = 15 * time.Second

// mostOutput keeps a single wait for output, such as one that spans a pause, from reaching MostLag.
const mostOutput = MostLag / 4

// mostDelay keeps one or two long waits for output from making a secondary look sluggish.
const mostDelay = 500 * time.Millisecond

// The allowance for a checkpoint. Those for disk requests are [diskflow.Allow] while the VM runs,
// and [diskflow.AllowInPause] while it is paused.
const (
	// perCheckpoint covers the round trips to a distant host, and a busy host's load of the state.
	perCheckpoint = 250 * time.Millisecond
	// perLateCheckpoint is for a checkpoint that only the secondary's lateness has caused. With the
	// full allowance, a secondary that is late for every answer would earn as much as it costs.
	perLateCheckpoint = 50 * time.Millisecond
	// outputPerCheckpoint is how late a busy host may be with the output that leads to a checkpoint.
	outputPerCheckpoint = 100 * time.Millisecond
	// perStateMiB is the least rate at which a large checkpoint counts as alive: 8 MiB a second.
	perStateMiB = time.Second / 8
)

// How long one request may stay unanswered. The lag does not cover these cases: the answers of
// another disk reduce it again, and keep_slow_secondary switches it off.
const (
	// mostPause applies if the whole VM waits. It is less than a checkpoint may take by default, so
	// that the disk is named as the cause.
	mostPause = 8 * time.Second
	// mostKept applies to a slow secondary that is to be kept. It is Linux's timeout for a SCSI
	// disk (SD_TIMEOUT in drivers/scsi/sd.h).
	mostKept = 30 * time.Second
)

// Turn says whom a checkpoint waits for.
type Turn uint8

// The turns.
const (
	NoCheckpoint Turn = iota
	OtherTurn         // the secondary has yet to stop, to take the state, or to load it
	OwnTurn           // the primary's QEMU works, or waits for a processor
	EitherTurn        // only the state of the primary's threads can tell
)

// Session is what the primary's driver knows of a session, which is the time in which one primary
// and one secondary belong together. The counters only grow within it.
type Session struct {
	Name            string // "" if this host is no primary with a secondary
	Turn            Turn
	Checkpoints     uint64
	LateCheckpoints uint64 // those that the secondary has caused by sending nothing in time
	StateBytes      uint64
	// OutputWait is how long the primary's output has waited outside checkpoints for the
	// secondary's output. The part of each wait that a healthy secondary may need is left out.
	OutputWait time.Duration
	// SecondaryFirst and PrimaryFirst count the answers that each copy had first.
	SecondaryFirst, PrimaryFirst uint64
}

// Sample is what the VM waits for at one look.
type Sample struct {
	Session
	Disks diskflow.Backlog
	// IsPaused says that QEMU has paused the VM, and so needs the answers to all disk requests.
	IsPaused bool
	// IsCopying says that colod's own copy delays all disk requests. Only flushes count then.
	IsCopying bool
	// IsOpening says that the VM is paused at the end of its copy, until the secondary has opened
	// its disks.
	IsOpening bool
	// IsStarved says that this host gives QEMU too little time. The VM then gets little done even
	// while it does not wait, so that time is not subtracted from the lag.
	IsStarved bool
	// KeepSlow is the setting keep_slow_secondary.
	KeepSlow bool
}

// Part is what holds a VM back.
type Part uint8

// The parts.
const (
	None      Part = iota
	OtherDisk      // the other host's disk, or the link to it
	OtherQEMU
	OwnProcessor
	OwnDisk
)

// Verdict names the part that holds a VM back. Its zero value names none.
type Verdict struct {
	Part   Part
	Reason string
	// IsSilent says that the part does not answer at all.
	IsSilent bool
	// IsOvertaken says that the secondary has lately answered clients before the primary.
	IsOvertaken bool
}

// Judge adds up the waits of one session. Its zero value is ready.
type Judge struct {
	last    Sample
	silence time.Duration // how long the same request or step has been unanswered
	output  time.Duration // the part of Session.OutputWait that no step has been charged with yet
	// Work may be seen before the wait for it: the secondary loads the state after it was sent, and
	// a pause flushes earlier writes. So these allowances are saved until the checkpoint ends.
	savedForState, savedForPause time.Duration
	lateCheckpoints              uint64 // those that no completed checkpoint was matched with yet
	spell
}

// account holds the waits of one kind, and the allowances that were set against them.
type account struct{ waited, excused time.Duration }

// excuse sets an allowance against the waits, and returns the part of it that is left.
func (a *account) excuse(allowance time.Duration) time.Duration {
	used := min(allowance, a.waited-a.excused)
	a.excused += used
	return allowance - used
}

func (a account) excess() time.Duration { return a.waited - a.excused }

// spell holds the sums for the time since the VM last had neither a lag nor stalled clients.
type spell struct {
	span time.Duration
	// disk has the waits for disk requests while the VM runs. Only clients that need the disk wait.
	disk account
	// These waits hold all clients up: for disk requests while the VM is paused, for the secondary
	// in a checkpoint, and for its output.
	pause, checkpoint, late account
	worked                  time.Duration // the time in which the VM has run without a wait
	// delays sums up the waits for output as they are reported, each up to mostDelay.
	delays time.Duration
	// overlapped is the part of disk.waited that counts as work, because the disk was so far within
	// its allowance.
	overlapped time.Duration
	// earlyExcess is what sumStalls had as its excess at half of mostStalled.
	earlyExcess time.Duration

	flushes, requests, others time.Duration // the same waits, by the part that the reason names
	answers, checkpoints      uint64
	// isSlow keeps the verdict for the rest of the spell, because a supervisor may act only on one
	// that lasts.
	isSlow bool
}

// Lag returns how far the other host is behind its allowance.
func (j *Judge) Lag() time.Duration {
	return max(j.disk.excess()+j.sumStalls().excess()-j.worked-j.overlapped, 0)
}

// sumStalls adds up the waits that hold all clients up.
func (s *spell) sumStalls() account {
	return account{s.pause.waited + s.checkpoint.waited + s.late.waited, s.pause.excused + s.checkpoint.excused + s.late.excused}
}

// isSluggish reports whether the secondary is late with its output for much of the time between
// the checkpoints. It is then late with each step of a checkpoint too, so the allowances for those
// say nothing. Output that only leads to a checkpoint, or is rare beside them, does not count.
func (s *spell) isSluggish() bool {
	running := s.late.waited + s.disk.waited + s.worked
	return s.delays > max(running/3, time.Duration(s.checkpoints)*outputPerCheckpoint, s.span/16)
}

// isStalled reports whether all clients have waited for over half of the spell, and either for over
// a quarter of it beyond the allowances, or for a sluggish secondary.
func (s *spell) isStalled() bool {
	stalls := s.sumStalls()
	return stalls.waited > s.span/2 && (stalls.excess() > s.span/4 || s.isSluggish())
}

// hasStalledTooLong reports whether the clients have been stalled for mostStalled. The later part
// of the spell must have its share of the excess, so that one long wait does not decide.
func (s *spell) hasStalledTooLong() bool {
	if s.span >= mostSluggish && s.isSluggish() {
		return s.isStalled()
	}
	return s.span >= mostStalled && s.isStalled() && s.sumStalls().excess()-s.earlyExcess > (s.span-mostStalled/2)/4
}

// Look takes the sample at the end of a step of time, updates the lag, and returns the verdict. It
// begins again with a new session, or when the disks' counters have been reset.
func (j *Judge) Look(step time.Duration, s Sample) Verdict {
	if s.Name != j.last.Name || s.Disks.Answers < j.last.Disks.Answers || s.Disks.Bytes < j.last.Disks.Bytes {
		*j = Judge{last: s}
	}
	isUnanswered := s.Disks.Oldest != 0 && s.Disks.Oldest == j.last.Disks.Oldest
	if j.silence += step; !isUnanswered && !s.IsOpening {
		j.silence = 0
	}
	j.addWait(step, s)
	hasProgressed := j.subtractAllowance(s)
	isSending := s.Disks.Bytes > j.last.Disks.Bytes // one write may take seconds on a slow link
	j.last = s
	if j.span <= mostStalled/2 {
		j.earlyExcess = j.sumStalls().excess()
	}
	// The spell ends, so that the other host cannot save the VM's time of work for later.
	if s.KeepSlow || j.Lag() == 0 && !j.isStalled() {
		j.spell = spell{}
	}
	// Only a host that still completes work counts as slow. If a disk request gets no answer at
	// all, the verdict is silence, which has its own limit.
	isLagging := hasProgressed && j.Lag() >= MostLag
	isStalling := (hasProgressed || isSending) && j.hasStalledTooLong()
	j.isSlow = j.isSlow || isLagging || isStalling
	switch {
	case j.silence >= limitSilence(s):
		return j.explainSilence(s)
	case j.isSlow:
		return j.explainSlowness()
	}
	return Verdict{}
}

// addWait charges the other host with a step in which the VM has waited for it, and credits it with
// any other step.
func (j *Judge) addWait(step time.Duration, s Sample) {
	j.span += step
	// OutputWait grows by a whole wait at once, when that wait has ended. j.output stores that
	// time, and the default case below charges it step by step.
	reported := max(s.OutputWait-j.last.OutputWait, 0)
	j.output, j.delays = min(j.output+reported, mostOutput), j.delays+min(reported, mostDelay)
	// While the disks are copied, their stream counts no answers, and its flush holds nobody up.
	isRequestOpen := (s.Disks.IsFlushing || s.Disks.OldestWrite != 0 && !s.IsCopying) && s.Disks.Answers > 0
	var late time.Duration
	switch {
	case isRequestOpen && s.IsPaused && !s.IsCopying:
		j.pause.waited += step
	case s.Turn == OtherTurn && s.Checkpoints > 0: // the first checkpoint has its own limit
		j.checkpoint.waited += step
		if !isRequestOpen {
			j.others += step
		}
	// No credit: the VM gets nothing done, whereas an unprotected VM would run.
	case s.Turn == OwnTurn && !isRequestOpen:
	default:
		late = min(j.output, step)
		if isRequestOpen && j.output < mostOutput/2 {
			// This step is charged for the disk. Late output takes its place only if the other
			// steps are too few, as in a VM that always has a request open.
			late = 0
		}
		j.late.waited, j.others, j.output = j.late.waited+late, j.others+late, j.output-late
		if isRequestOpen {
			j.disk.waited += step - late
		} else if !s.IsStarved {
			j.worked += step - late
		}
	}
	if isRequestOpen && s.Disks.IsFlushing {
		j.flushes += step - late
	} else if isRequestOpen {
		j.requests += step - late
	}
}

// subtractAllowance credits the other host with the work that it has done since the last look. It
// reports whether there was any.
func (j *Judge) subtractAllowance(s Sample) bool {
	answers, written := s.Disks.Answers-j.last.Disks.Answers, s.Disks.Bytes-j.last.Disks.Bytes
	checkpoints := s.Checkpoints - min(j.last.Checkpoints, s.Checkpoints)
	// The data path may count a late checkpoint one look before or after the relay counts it.
	j.lateCheckpoints += s.LateCheckpoints - min(j.last.LateCheckpoints, s.LateCheckpoints)
	lateCheckpoints := min(j.lateCheckpoints, checkpoints)
	j.lateCheckpoints = min(j.lateCheckpoints-lateCheckpoints, 1)

	// The VM keeps running while a healthy disk works. That time has to count as work, or nothing
	// would ever reduce the lag of a VM that always has a request open.
	left := j.disk.excuse(diskflow.Allow(answers, written))
	j.overlapped = min(j.overlapped+left, j.disk.waited)

	forPause := diskflow.AllowInPause(answers, written)
	var forState time.Duration
	if !s.IsCopying && s.StateBytes > j.last.StateBytes {
		forState = time.Duration(s.StateBytes-j.last.StateBytes) * (perStateMiB >> 20)
	}
	j.savedForPause = j.pause.excuse(j.savedForPause + forPause)
	j.savedForState = j.checkpoint.excuse(j.savedForState + forState)
	if !s.IsPaused {
		j.savedForPause = min(j.savedForPause, diskflow.AllowInPause(0, diskflow.MostUnwritten))
	}
	if checkpoints > 0 { // only the work of this step can belong to the next checkpoint
		j.savedForPause, j.savedForState = min(j.savedForPause, forPause), min(j.savedForState, forState)
	}

	// A distant or busy host is somewhat late with each step of a checkpoint, and with the output
	// that leads to it.
	left = time.Duration(checkpoints-lateCheckpoints)*perCheckpoint + time.Duration(lateCheckpoints)*perLateCheckpoint
	j.late.excuse(j.pause.excuse(j.checkpoint.excuse(left)))

	j.answers, j.checkpoints = j.answers+answers, j.checkpoints+checkpoints
	return answers+checkpoints > 0 || forState > 0 || s.OutputWait > j.last.OutputWait
}

// limitSilence returns how long one request or step may stay unanswered.
func limitSilence(s Sample) time.Duration {
	switch {
	case s.KeepSlow:
		return mostKept
	case s.IsOpening, s.IsPaused && !s.IsCopying:
		return mostPause
	}
	return MostLag
}

func (j *Judge) explainSilence(s Sample) Verdict {
	format := "it has not answered a request for %s"
	if s.IsOpening {
		format = "the secondary has not opened its images and overlays %s after the copy"
	}
	return Verdict{Part: OtherDisk, IsSilent: true, Reason: fmt.Sprintf(format, j.silence.Round(100*time.Millisecond))}
}

// explainSlowness names the part for which the VM has waited longest.
func (j *Judge) explainSlowness() Verdict {
	disk := j.flushes + j.requests
	waited := fmt.Sprintf("is too slow: the VM has waited for %.0f of the last %.0f s", (disk + j.others).Seconds(), j.span.Seconds())
	if j.others > disk/2 { // a slow QEMU is late with disk requests too
		return Verdict{Part: OtherQEMU, Reason: fmt.Sprintf("it %s, for its output and %d checkpoints; check that host's processors and memory, and the link to it", waited, j.checkpoints)}
	}
	part := "it"
	if j.flushes < disk*2/3 { // a write only has to reach the other host's page cache
		part = "it or the link to it"
	}
	return Verdict{Part: OtherDisk, Reason: fmt.Sprintf("%s %s, and %d ms per request", part, waited, disk.Milliseconds()/int64(max(j.answers, 1)))}
}
