package platform

import (
	"context"
	"errors"
	"time"

	"colod/qmp"
)

// Running is a VM that a pair's driver has, for those who work with it.
type Running struct {
	VM
	ID   uint64          // the pair machine's number for it
	Quit <-chan struct{} // closed when the driver lets go of it
	// Aside is called before the guest is paused for a moment of which the pair's machine is not to be told.
	Aside func()
}

// Moment pauses the guest of a VM, calls take, and has the guest run on.
type Moment func(ctx context.Context, vm *Running, take func(context.Context) error) error

var errNoMonitor = errors.New("the VM's block devices cannot be reached")

// QMP is the monitor of a real VM.
func (r *Running) QMP() (*qmp.Monitor, error) {
	if r == nil || r.VM == nil || r.Monitor() == nil {
		return nil, errNoMonitor
	}
	return r.Monitor(), nil
}

// Turn is held by whoever works on a pair's VM. The VM's worker gives it to one job after the other, so what takes a Turn runs there.
type Turn struct {
	VM *Running // that the driver has; nil: none
}

// Turns gives a job its turn between checkpoints, and returns when it is done, or with ErrVMBusy if it has not begun within that time and never will; 0 is without
// a limit.
type Turns func(within time.Duration, job func(Turn)) error

var (
	ErrVMGone = errors.New("the VM's QEMU on this host has ended")
	ErrVMBusy = errors.New("the VM is busy with something else, such as a copy to the other host; see colod status, and try again")
)

const (
	// StepTimeout bounds one step of QEMU's.
	StepTimeout = 30 * time.Second
	// stepWait is how long a step waits for its turn: what is under way may copy disks for hours.
	stepWait = 2 * time.Second
)

// Step does something with the monitor of a VM, if its turn comes soon: whoever frees the VM from its peer waits no longer than the step takes.
func (t Turns) Step(ctx context.Context, vm *Running, step func(context.Context, *qmp.Monitor) error) error {
	var err error
	busy := t(stepWait, func(now Turn) {
		if now.VM != vm {
			err = ErrVMGone
			return
		}
		q, merr := vm.QMP()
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
