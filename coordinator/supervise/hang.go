package supervise

import (
	"fmt"
	"time"
)

// HangLook is how often a VM is looked at.
const HangLook = 200 * time.Millisecond

// Silence of a VM after which it hangs. A process that was stopped by a signal
// does nothing for sure. Any other one is given twice as long: when the other
// node's VM was stopped, this one may wait for it inside of QEMU, and that node
// is to find it first.
const (
	hangStopped = 2 * time.Second
	hangAfter   = 4 * time.Second
)

// Time without an answer of the other node's disk after which it is of no use. If everything waits for it, that is less than a checkpoint may
// take, so that the disk is named. Else it is what Linux guests allow a SCSI disk (SD_TIMEOUT in drivers/scsi/sd.h).
const (
	diskPause = 8 * time.Second
	diskAfter = 30 * time.Second
)

// vitals are what one look at a VM shows. CPU, Stopped and Runnable are only known without an answer.
type vitals struct {
	Answered bool   // its monitor has answered since the last look
	CPU      uint64 // time on a processor of all its threads, ns; any unit will do, as only changes count
	Stopped  bool   // the process is stopped, by a signal or a debugger
	Runnable bool   // one of its threads has, or waits for, a processor
	Waits    bool   // it may be waiting for the other node's VM, in a checkpoint
	Awaits
}

// Awaits are what a VM may wait for of the other node's disk.
type Awaits struct {
	Request uint64 // number of the oldest request to it without an answer; 0: there is none
	Pause   bool   // the guest is to be paused, as for a checkpoint: both VMs finish all requests first
	Copying bool   // the guest's memory is being copied: QEMU on the other node also takes requests late then
}

// Blame says what a VM hangs by.
type Blame uint8

// What there is to blame.
const (
	Nothing   Blame = iota // it does not hang
	ThisVM                 // itself, or the disk of this node
	OtherDisk              // the other node's disk: this VM goes on without it
)

// HangJudge decides from looks whether a VM hangs: its monitor is silent, its
// process uses no processor, and it does not merely wait for the other node.
// All of it has to be so for the whole time; it is not enough that one of them
// is. The judge is pure. Time counts only as far as this process was awake.
type HangJudge struct {
	began  bool
	looked time.Duration
	cpu    uint64

	silent  time.Duration // without an answer
	still   time.Duration // and without the use of a processor, or a wait for the other node
	stopped time.Duration

	request uint64        // the oldest one to the other node's disk
	owed    time.Duration // how long it has had no answer
	pausing time.Duration
}

// Look takes what a look has shown, and says whom to blame if the VM hangs;
// reason also tells of a silence that may become one.
//
// Every write goes to the disks of both nodes, and QEMU waits for all of them
// with its main lock held when it stops the guest. So a VM that waits for the
// other node's disk looks as one that hangs.
func (j *HangJudge) Look(now time.Duration, v vitals) (reason string, by Blame) {
	step := min(max(now-j.looked, 0), 2*HangLook)
	j.looked = now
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
	patience := diskPause
	if v.Copying {
		patience = diskAfter
	}
	if !j.began || v.Answered {
		j.began, j.cpu = true, v.CPU
		j.silent, j.still, j.stopped = 0, 0, 0
		if j.owed >= diskAfter || j.owed >= patience && j.pausing >= patience {
			return fmt.Sprintf("it has not answered a request for %s", roundDuration(j.owed)), OtherDisk
		}
		return "", Nothing
	}
	count(&j.silent, true)
	count(&j.stopped, v.Stopped)
	count(&j.still, v.CPU == j.cpu && !v.Runnable && !v.Waits)
	j.cpu = v.CPU
	switch {
	case j.stopped >= hangStopped:
		return fmt.Sprintf("its process is stopped since %s, and its monitor is silent", roundDuration(j.stopped)), ThisVM
	case j.silent >= patience && j.owed >= patience:
		return fmt.Sprintf("it has not answered a request for %s", roundDuration(j.owed)), OtherDisk
	case j.still >= hangAfter && j.request == 0:
		return fmt.Sprintf("its monitor is silent and its process has used no processor for %s", roundDuration(j.still)), ThisVM
	case j.silent >= time.Second && (v.Waits || j.request != 0):
		return fmt.Sprintf("its monitor is silent for %s; it waits for the other node", roundDuration(j.silent)), Nothing
	case j.silent >= time.Second:
		return fmt.Sprintf("its monitor is silent for %s", roundDuration(j.silent)), Nothing
	}
	return "", Nothing
}

func roundDuration(d time.Duration) time.Duration { return d.Round(100 * time.Millisecond) }

// Limits of DeafJudge.
const (
	deafCheckpoints = 5
	deafTime        = 3 * time.Second

	// Where checkpoint.max_pause makes the interval shorter than the hold, no checkpoint is caused by
	// silence. The secondary then had less time for each answer, so it gets more chances.
	deafUnanswered     = 10
	deafUnansweredTime = 10 * time.Second

	// deafBoot is how long after its start a guest counts as booting. It says a few
	// frames then, at times that follow from how fast it gets there: the copy may be
	// behind with each of them, and every checkpoint for that puts it off again.
	deafBoot = time.Minute
)

// Outputs are what one look at a protected speaker's data path shows. Numbers
// count from an arbitrary start.
type Outputs struct {
	Session  string // what they are of; another one begins anew
	Boots    uint64 // starts and resets of the guest here
	Silences uint64 // checkpoints since the secondary's guest did not say what the primary's said
	Heard    uint64 // frames that the secondary's guest said
	Said     uint64 // frames of the primary's guest that were let out

	// Unanswered counts checkpoints of any cause before which output had waited long for the secondary's.
	Unanswered uint64
}

// DeafJudge decides whether the secondary's guest has gone dumb: several
// checkpoints in a row were taken since it did not say what the primary's said,
// and after none of them it said anything at all, while the primary's went on.
// Checkpoints of other causes count too, more slowly, if output had waited before them.
// While the guest boots nothing is decided. It is pure.
type DeafJudge struct {
	last   Outputs
	row    uint64        // of Silences
	waits  uint64        // the same of Unanswered
	since  time.Duration // of the first silence of the row
	said   uint64        // then
	booted time.Duration // until then the guest counts as booting
}

func (j *DeafJudge) Look(now time.Duration, o Outputs) (reason string, deaf bool) {
	last := j.last
	j.last = o
	if o.Boots != last.Boots {
		j.booted = now + deafBoot
	}
	restarted := o.Session != last.Session || o.Silences < last.Silences || o.Unanswered < last.Unanswered
	if now < j.booted || o.Session == "" || restarted || o.Heard != last.Heard {
		j.row, j.waits = 0, 0
		return "", false
	}
	if j.row+j.waits == 0 {
		j.since, j.said = now, last.Said
	}
	j.row += o.Silences - last.Silences
	j.waits += o.Unanswered - last.Unanswered
	silent := now - j.since
	if j.waits >= deafUnanswered && silent >= deafUnansweredTime {
		return fmt.Sprintf("it has sent nothing for %s, in which output waited for it before %d checkpoints", roundDuration(silent), j.waits), true
	}
	if j.row == 0 {
		return "", false
	}
	reason = fmt.Sprintf("it has sent nothing for %s, which caused %d checkpoints", roundDuration(silent), j.row)
	return reason, j.row >= deafCheckpoints && silent >= deafTime && o.Said > j.said
}
