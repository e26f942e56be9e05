package rig

import (
	"context"
	"fmt"
	"time"

	"colod/qmp"
)

// This file keeps QEMU's own COLO at a checkpoint interval while a benchmark asks for further
// checkpoints.

const (
	// DefaultPeriod is QEMU's own interval.
	DefaultPeriod = 20 * time.Second
	// CarefulPeriod is what a user would choose who wants colod's default of 100 ms for the longest
	// pause. A VM that writes 20 MiB/s then has 5 MiB per checkpoint. These take 45 ms at 1 Gbit/s,
	// and QEMU's TCP channel adds 40 ms. A shorter interval pays those 40 ms more often.
	CarefulPeriod = 250 * time.Millisecond
)

// ClosingCheckpoint is the method's text for the tables that compare rates. QEMU at its own
// interval defers nearly all of its work until that checkpoint.
const ClosingCheckpoint = "Each system's rate includes the checkpoint that closes the round."

// TakeCheckpoint returns when a checkpoint that began after the call is done, and leaves the
// primary at the given interval. Setting the interval is the only way to ask QEMU for a checkpoint.
func TakeCheckpoint(ctx context.Context, primary *qmp.QEMU, interval time.Duration) error {
	events := primary.Subscribe(0)
	defer events.Close()
	ask := func() error {
		return primary.Monitor().Run(ctx, "migrate-set-parameters", map[string]int64{"x-checkpoint-delay": interval.Milliseconds()}, nil)
	}
	err := ask()
	for stopped := false; err == nil; {
		select {
		case e, ok := <-events.C:
			switch {
			case !ok:
				return fmt.Errorf("take a checkpoint: QEMU's monitor has closed: %w", events.Err())
			case e.Name == qmp.EventStop:
				stopped = true
			case e.Name == qmp.EventResume && stopped:
				return nil
			case e.Name == qmp.EventResume: // QEMU drops a request that comes during a checkpoint
				err = ask()
			case e.Name == qmp.EventColoExit:
				err = qmp.ErrColoExit
			}
		case <-ctx.Done():
			err = ctx.Err()
		}
	}
	return fmt.Errorf("take a checkpoint: %w", err)
}
