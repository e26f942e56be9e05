package driver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"colod/coordinator/pair"
	"colod/internal/util/bounded"
	"colod/qmp/agent"
)

// This file runs an administrator's command in the VM. Only the primary's guest agent gets the
// command, so the secondary has its effects only after a checkpoint. The result is output of the VM
// like any other, and is held until a takeover can no longer undo the command. The command is then
// called covered.

var errPrimaryLeft = errors.New("the VM has been shut down, or has left this host")

// StartCommand starts a program in the VM, as [agent.Client.Exec] does. The caller must call wait,
// which returns the result once that is safe.
func (d *Driver) StartCommand(ctx context.Context, argv []string, stdin []byte) (pid int, wait func() (*agent.Result, error), err error) {
	a := d.Agent()
	switch state, role, why := d.where(); {
	case role != pair.Primary || d.QEMU() == nil:
		return 0, nil, errors.New(state.Describe(why))
	case a == nil:
		return 0, nil, fmt.Errorf("colod has no port for the VM's guest agent; colod set %s agent=true --restart adds one", d.Name())
	case d.explainPause() != "":
		return 0, nil, errors.New(d.explainPause())
	}
	p, err := a.Exec(ctx, argv, stdin)
	if err != nil {
		return 0, nil, err
	}
	return p.PID, func() (*agent.Result, error) {
		result, err := p.Wait(ctx)
		if err == nil {
			err = awaitCovered(ctx, func() (isHere, isOnlyCopy bool, err error) {
				var only bool
				if err := d.loop.callIn(ctx, func() { only = d.loop.machine.IsOnlyCopy() }); err != nil {
					return false, false, err
				}
				return d.Agent() == a, only, nil
			}, func() error { return d.Ask(ctx, pair.Ask{Op: pair.OpCheckpoint}) })
		}
		if err != nil && d.Agent() != a {
			err = errPrimaryLeft
		}
		return result, err
	}, nil
}

// awaitCovered returns nil when each copy that can take over has all that the primary has done so
// far. look says whether that primary is still on this host, and whether it is the only copy.
func awaitCovered(ctx context.Context, look func() (isHere, isOnlyCopy bool, err error), checkpoint func() error) error {
	// The first request may be answered by a checkpoint that was already under way.
	for needed := 2; ; {
		switch isHere, isOnlyCopy, err := look(); {
		case err != nil:
			return err
		case !isHere:
			return errPrimaryLeft
		case isOnlyCopy || needed == 0:
			return nil
		}
		if checkpoint() == nil {
			needed--
		} else if err := bounded.Sleep(ctx, 100*time.Millisecond); err != nil {
			return err
		}
	}
}
