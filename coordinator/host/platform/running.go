package platform

import (
	"context"
	"errors"
	"time"

	"colod/qmp"
)

// This file lets several tasks, such as checkpoints and backups, share one QEMU. They take turns,
// so that only one task works on it at a time.

// Running is the QEMU that a VM's driver currently manages, as the driver's tasks see it.
type Running struct {
	QEMU
	ID   uint64          // the pair machine's number for this QEMU
	Quit <-chan struct{} // closed when the driver stops managing this QEMU
	// Aside is called before a short pause of the VM that must not be reported to the pair machine.
	Aside func()
}

// Moment pauses a VM, calls take, and resumes the VM.
type Moment func(ctx context.Context, qemu *Running, take func(context.Context) error) error

var errNoMonitor = errors.New("the VM's block devices cannot be reached")

// QMP returns QEMU's monitor, or an error if there is none, as with the fakes of tests.
func (r *Running) QMP() (*qmp.Monitor, error) {
	if r == nil || r.QEMU == nil || r.Monitor() == nil {
		return nil, errNoMonitor
	}
	return r.Monitor(), nil
}

// Turn is the right to work on a VM's QEMU. The driver's worker goroutine gives it to one job after
// the other, so a function that takes a Turn runs on that goroutine.
type Turn struct {
	QEMU *Running // the driver's current QEMU; nil: there is none
}

// Turns gives a job its turn between checkpoints, and returns when the job is done. If the job has
// not begun within the given time, Turns returns ErrQEMUBusy and the job never runs. A time of 0
// means no limit.
type Turns func(within time.Duration, job func(Turn)) error

var (
	ErrQEMUGone = errors.New("the VM's QEMU on this host has ended")
	ErrQEMUBusy = errors.New("the VM is busy with something else, such as a copy to the other host; see colod status, and try again")
)

const (
	// StepTimeout limits one step of work on QEMU.
	StepTimeout = 30 * time.Second
	// stepWait is how long a step waits for its turn. It is short, because the current job may copy
	// disks for hours.
	stepWait = 2 * time.Second
)

// Step runs step on the monitor of the given QEMU, if its turn comes within stepWait. Work is split
// into such steps so that a job which frees QEMU from a lost peer waits for at most one step.
func (t Turns) Step(ctx context.Context, qemu *Running, step func(context.Context, *qmp.Monitor) error) error {
	var err error
	busy := t(stepWait, func(now Turn) {
		if now.QEMU != qemu {
			err = ErrQEMUGone
			return
		}
		q, merr := qemu.QMP()
		if merr != nil {
			err = merr
			return
		}
		ctx, cancel := context.WithTimeout(ctx, StepTimeout)
		defer cancel()
		err = step(ctx, q)
	})
	if busy != nil {
		return busy
	}
	return err
}
