package storage

import (
	"cmp"
	"context"
	"time"

	"golang.org/x/sys/unix"

	"colod/coordinator/api"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/qmp"
	"colod/qmp/disk"
)

// This file handles the disk errors that QEMU reports. It ends the session in favour of the healthy
// host, keeps the error for the status, and regularly tries to resume a VM that is paused at it.
//
// The session always ends, because QEMU aborts at a checkpoint in the run state io-error. Two gaps
// remain. First, a checkpoint that is triggered already can still meet that state. The secondary
// then takes over, but the VM starts again from its disks if it was the first checkpoint, or if the
// secondary has failed too. Second, if QEMU's own flush fails when it stops the VM, the other image
// can confirm the VM's next flush until colod has cut the session.
//
// A fault is in one of three places (disk.Where):
//   - Local: the image on this host has failed a request.
//   - Remote: the other host's image has, or the connection to it.
//   - InVM: the error has reached the VM's disk device, and QEMU has paused the VM.
//
// The field Stopped of a kept fault is the text that explains such a pause, and "" while the VM
// runs.
//
// A session is one period of replication with the other host (session.go). The pair machine
// (package pair) decides what this host does with the VM, and two of its events end a session. With
// COLOExit, the VM is to continue here without the other host. With QEMUHung, the QEMU here cannot
// continue. A "turn" is the right to work on QEMU, which one job has at a time.

// qemuFault is a disk fault, with the pair machine's number for the QEMU that has it.
type qemuFault struct {
	api.DiskFault
	qemu uint64
}

const (
	// retryEvery is the time between two attempts to resume a VM that is paused at a disk error.
	retryEvery = 5 * time.Second
	// calmAfter is how long the VM must run without another error before the fault counts as
	// repaired.
	calmAfter = 2 * time.Second
)

// Event handles an event of QEMU, if that reports a disk fault.
func (k *Disks) Event(qemu *platform.Running, e qmp.Event) {
	if k == nil {
		return
	}
	if f, ok := disk.FaultOf(e); ok {
		if f.Where == disk.Local {
			k.distrustImages()
		}
		k.Loop(func(m *pair.Machine) { k.fault(m, qemu, f) })
	}
}

// Resumed is called when the VM runs again. If no other fault follows within calmAfter, the status
// no longer shows a pause.
func (k *Disks) Resumed() {
	if k == nil {
		return
	}
	was := k.last.Load()
	if was == nil || was.Stopped == "" {
		return
	}
	time.AfterFunc(calmAfter, func() {
		k.Loop(func(*pair.Machine) {
			if k.last.Load() != was {
				return // another fault has followed
			}
			now := *was
			now.Stopped = ""
			k.last.Store(&now)
			k.Say("the VM runs again; it was paused because of this: " + was.Text)
		})
	})
}

// statusIOError is QEMU's run state for a VM that it has paused at a disk error.
const statusIOError = "io-error"

// Found takes the run state of a QEMU that an earlier colod has left. A pause at a disk error is
// handled like a new fault.
func (k *Disks) Found(qemu *platform.Running, status string) {
	if k != nil && status == statusIOError {
		k.Loop(func(m *pair.Machine) {
			k.fault(m, qemu, disk.Fault{Where: disk.InVM, Disk: -1, Text: "found as an earlier colod left it"})
		})
	}
}

// retry regularly resumes a VM that is paused at a disk error, so that QEMU repeats the request. It
// returns when the VM keeps running or QEMU ends, and runs on a goroutine of its own.
func (k *Disks) retry(qemu *platform.Running) {
	t := time.NewTicker(retryEvery)
	defer t.Stop()
	// The first attempt is made at once. A failed copy may have paused the VM, and that copy is
	// over when the attempt gets its turn.
	for first := true; ; first = false {
		if !first {
			select {
			case <-qemu.Quit:
				return
			case <-k.Ctx.Done():
				return
			case <-t.C:
			}
		}
		f := k.last.Load()
		if f == nil || f.Stopped == "" || f.qemu != qemu.ID {
			return
		}
		asked := make(chan struct{})
		k.Loop(func(m *pair.Machine) {
			defer close(asked)
			k.tryAgain(m, qemu)
		})
		<-asked
	}
}

// tryAgain starts one attempt to resume the VM, unless an operator wants the VM paused (HeldStill),
// or another attempt waits for its turn already. With a QEMU that hangs, each attempt waits for its
// timeout, and the end of a session would wait for all of them. tryAgain is called on the pair
// machine's goroutine.
func (k *Disks) tryAgain(m *pair.Machine, qemu *platform.Running) {
	if m.HeldStill() || !k.trying.CompareAndSwap(false, true) {
		return
	}
	k.Go(func() {
		_ = k.Turns(0, func(t platform.Turn) {
			k.trying.Store(false)
			if t.QEMU == qemu {
				k.resumeAfterError(t)
			}
		})
	})
}

// resumeAfterError resumes the VM if it is still paused at a disk error.
func (k *Disks) resumeAfterError(t platform.Turn) {
	if k.Session().Replicates() {
		// The session is about to end; until then the other image could confirm a repeated flush.
		return
	}
	ctx, cancel := context.WithTimeout(k.Ctx, settleTimeout)
	defer cancel()
	if st, err := t.QEMU.QueryStatus(ctx); err != nil || st.Status != statusIOError {
		return
	}
	if err := t.QEMU.Cont(ctx); err != nil {
		k.Log.Warn().Err(err).Msg("the VM is paused at a disk error and cannot be resumed")
	}
}

// note keeps a fault for the status. It reports whether the fault is new, which it is not if it
// repeats the last one within a minute. While the VM is paused at a fault, that fault stays in the
// status, because QEMU reports others late, one per second.
func (k *Disks) note(qemu *platform.Running, f disk.Fault, stopped string) bool {
	now := &qemuFault{api.DiskFault{Disk: f.Disk, Write: f.Write, Text: f.String(), At: time.Now(), Stopped: stopped}, qemu.ID}
	was := k.last.Load()
	if stopped == "" && was != nil && was.Stopped != "" && was.qemu == qemu.ID {
		return false
	}
	k.last.Store(now)
	return was == nil || was.Text != now.Text || was.Stopped != now.Stopped || now.At.Sub(was.At) > time.Minute
}

// notReplicated returns the reason why a VM is unprotected after its disk stream has ended with
// err.
func notReplicated(err error) string { return "the disks are no longer replicated: " + sentence(err) }

// isStale reports whether a fault says nothing about the disks as they are now.
func (k *Disks) isStale(s *Session, f disk.Fault) bool {
	switch f.Where {
	case disk.InVM:
		// If the activity log or the copy in this QEMU has ended with an earlier colod (orphaned),
		// writes fail although no disk has. AfterFree resumes the VM.
		return k.orphaned.Load()
	case disk.Remote:
		// The image was cut off, or is that of an earlier session: QEMU holds such an event back
		// for up to a second.
		return !s.Replicates() || f.Replica && s.isBeforeAttach(f.At)
	}
	return false
}

// explainPause returns the text for operators about a VM that QEMU has paused at a disk error.
// After one failed fdatasync, the kernel has dropped the data, and QEMU fails each later flush
// (page_cache_inconsistent).
func (k *Disks) explainPause() string {
	return "the VM is paused in this request, which is repeated every 5 s until the cause is repaired; no confirmed write is lost. " +
		"If it stays paused then, the host has dropped cached data: run colod shutdown " + k.VMConfig.Name + " --now, and start it again"
}

// fault handles a disk error, on the pair machine's goroutine. If the image here has failed a
// request, QEMU itself keeps that request waiting (see replica.go in package disk). So all that is
// left is to end the session in favour of the healthy host, and to repeat the request.
func (k *Disks) fault(m *pair.Machine, qemu *platform.Running, f disk.Fault) {
	s := k.Session()
	if k.isStale(s, f) {
		return
	}
	if err := s.lost(); f.Where == disk.Remote && err != nil {
		// No disk has failed. QEMU reports a broken connection as a disk error, and may do so
		// before the stream reports it.
		k.Post(pair.COLOExit{QEMU: qemu.ID, Reason: notReplicated(err)})
		return
	}
	// The pause follows from a fault of the same disk's image here, which QEMU has just reported.
	hasCause := f.Where == disk.InVM && f.Disk == k.cause.Disk && f.At.Sub(k.cause.At).Abs() < calmAfter
	if f.Where == disk.Local {
		k.cause = f
	} else if hasCause {
		// QEMU's quorum node, which writes to both images, may pass on the other image's error.
		f.Text = cmp.Or(k.cause.Text, f.Text)
	}
	pauseText := ""
	if f.Where == disk.InVM && m.Role() != pair.Secondary {
		pauseText = k.explainPause()
	}
	previous := k.last.Load()
	isNew := k.note(qemu, f, pauseText)
	if isNew {
		k.Log.Error().Int("disk", f.Disk).Bool("write", f.Write).Msg(f.String())
	}
	hasSession := m.State() == pair.Syncing || m.State() == pair.Protected || m.State() == pair.Checkpointing
	switch {
	case f.Where == disk.Remote: // the VM continues here, without the other host
		k.Post(pair.COLOExit{QEMU: qemu.ID, Reason: f.String()})
	case f.Where == disk.Local && !f.Write: // a failed read leaves the images equal
		if isNew && s.Replicates() {
			k.Say(f.String() + "; read from the other host's image instead: replace the disk here after a switchover")
		}
	// The last two cases report this QEMU as unable to continue. The first does not blame this
	// host's disks, because a copy of changes also pauses the VM if the other host fails.
	case hasSession && pauseText != "" && !hasCause:
		k.Post(pair.QEMUHung{QEMU: qemu.ID, Reason: f.String()})
	case hasSession:
		k.Post(pair.QEMUHung{QEMU: qemu.ID, Reason: "the disks of host " + k.Host + " have failed: " + f.String()})
	}
	if pauseText == "" {
		return
	}
	if isNew && m.State() != pair.Switching {
		k.Say(f.String() + "; " + pauseText)
	}
	// Only the first fault of a pause starts the retries.
	if previous == nil || previous.Stopped == "" || previous.qemu != qemu.ID {
		k.Go(func() { k.retry(qemu) })
	}
}

// dropFailedPages has the next QEMU read the medium after a fault. The kernel keeps a page whose
// write has failed as if it were written, so a comparison would find it equal, and ext4 may lose
// the next write to it.
func (k *Disks) dropFailedPages() {
	// At its first launch, this colod cannot know whether an earlier one has seen a fault.
	if k.hasLaunched.Swap(true) && k.last.Load() == nil {
		return
	}
	k.visitImages(func(fd int) {
		_ = unix.Fdatasync(fd) // a disk that still fails also fails that QEMU
		_ = unix.Fadvise(fd, 0, 0, unix.FADV_DONTNEED)
	})
}
