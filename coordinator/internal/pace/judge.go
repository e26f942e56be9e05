// Package pace judges a secondary by its effect: how long the VM and its clients wait for the other
// host, whatever the cause is there. It only computes; package supervise gives it the samples.
//
// The judge keeps a sum, the lag. Time in which the VM waits for the other host adds to the lag,
// and other time is subtracted. So is an allowance for each checkpoint and disk request that the
// other host completes. That host is too slow when the lag reaches [MostLag].
//
// For example, each checkpoint waits 1 s for the secondary, and the VM then runs for 0.25 s. Each
// round adds 1 s to the lag, and subtracts 0.25 s of running and an allowance of 0.25 s. If the
// checkpoints are small, the lag reaches 12 s after about 24 rounds.
//
// A second rule is independent of the lag: the other host is silent if one disk request stays
// unanswered for too long (limitSilence).
package pace

import (
	"fmt"
	"time"

	"colod/internal/disk/diskflow"
	"colod/internal/wiretext"
)

// MostLag is the lag at which the other host counts as too slow. Time without a wait is subtracted
// from the lag, so a VM that keeps half of its speed stays protected.
const MostLag = 12 * time.Second

// The allowance for a checkpoint. That for disk requests is [diskflow.Allow].
const (
	// perCheckpoint covers the round trips to a distant host, and a busy host's load of the state.
	perCheckpoint = 250 * time.Millisecond
	// perLateCheckpoint is for a checkpoint that only the secondary's lateness has caused. With the
	// full allowance, a secondary that is late for every answer would earn as much as it costs.
	perLateCheckpoint = 50 * time.Millisecond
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

// Session is what the primary's driver knows of a session. The counters only grow within it.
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
	spell
}

// spell holds the sums for the time since the lag was last zero.
type spell struct {
	lag, span                 time.Duration
	flushes, requests, others time.Duration // waits for the disk, and for checkpoints and output
	// excused is the part of flushes and requests that the allowance for each request has covered.
	excused              time.Duration
	answers, checkpoints uint64
	// isSlow keeps the verdict for the rest of the spell, because a supervisor may act only on one
	// that lasts.
	isSlow bool
}

// Lag returns how far the other host is behind its allowance.
func (j *Judge) Lag() time.Duration { return j.lag }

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
	j.last = s
	// A negative lag is credit, which the other host may not save for later. The credit stays only
	// during a checkpoint, because the allowance for the state is given while the state is sent,
	// and must also cover the time in which the secondary loads it.
	if s.KeepSlow || j.lag <= 0 && s.Turn == NoCheckpoint {
		j.spell = spell{}
	}
	// Only a host that still completes work counts as slow. If a disk request gets no answer at
	// all, the verdict is silence, which has its own limit.
	j.isSlow = j.isSlow || j.lag >= MostLag && hasProgressed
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
	// time, and the default case below charges it step by step. The limit keeps a single wait, such
	// as one that spans a pause, from reaching MostLag.
	j.output = min(j.output+max(s.OutputWait-j.last.OutputWait, 0), MostLag/4)
	// While the disks are copied, their stream counts no answers, and its flush holds nobody up.
	isRequestOpen := (s.Disks.OldestWrite != 0 || s.Disks.IsFlushing) && s.Disks.Answers > 0
	switch {
	case isRequestOpen && s.Disks.IsFlushing:
		j.lag, j.flushes = j.lag+step, j.flushes+step
	case isRequestOpen && !s.IsCopying:
		j.lag, j.requests = j.lag+step, j.requests+step
	case s.Turn == OtherTurn && s.Checkpoints > 0: // the first checkpoint has its own limit
		j.lag, j.others = j.lag+step, j.others+step
	// No credit: the VM gets nothing done, whereas an unprotected VM would run.
	case s.Turn == OwnTurn:
	default:
		waited := min(j.output, step)
		j.lag, j.others, j.output = j.lag+waited, j.others+waited, j.output-waited
		if !s.IsStarved {
			j.lag -= step - waited
		}
	}
}

// subtractAllowance credits the other host with the work that it has done since the last look. It
// reports whether there was any.
func (j *Judge) subtractAllowance(s Sample) bool {
	answers := s.Disks.Answers - j.last.Disks.Answers
	checkpoints := s.Checkpoints - min(j.last.Checkpoints, s.Checkpoints)
	// The allowance per disk request cancels only time that was charged for the disk. Otherwise
	// quick requests would hide slow checkpoints: during a backup, each checkpoint adds ten quick
	// requests.
	excused := min(diskflow.Allow(answers, 0), j.flushes+j.requests-j.excused)
	j.excused += excused
	j.lag -= excused + diskflow.Allow(0, s.Disks.Bytes-j.last.Disks.Bytes) + time.Duration(checkpoints)*perCheckpoint
	j.lag += time.Duration(s.LateCheckpoints-min(j.last.LateCheckpoints, s.LateCheckpoints)) * (perCheckpoint - perLateCheckpoint)
	if !s.IsCopying && s.StateBytes > j.last.StateBytes {
		j.lag -= time.Duration(s.StateBytes-j.last.StateBytes) * (perStateMiB >> 20)
	}
	j.answers, j.checkpoints = j.answers+answers, j.checkpoints+checkpoints
	return answers+checkpoints > 0 || s.OutputWait > j.last.OutputWait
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
	waited := fmt.Sprintf("%s: the VM has waited for %.0f of the last %.0f s", wiretext.TooSlow, (disk + j.others).Seconds(), j.span.Seconds())
	if j.others > disk/2 { // a slow QEMU is late with disk requests too
		return Verdict{Part: OtherQEMU, Reason: fmt.Sprintf("it %s, for its output and %d checkpoints; check that host's processors and memory", waited, j.checkpoints)}
	}
	part := "it"
	if j.flushes < disk*2/3 { // a write only has to reach the other host's page cache
		part = "it or the link to it"
	}
	return Verdict{Part: OtherDisk, Reason: fmt.Sprintf("%s %s, and %d ms per request", part, waited, disk.Milliseconds()/int64(max(j.answers, 1)))}
}
