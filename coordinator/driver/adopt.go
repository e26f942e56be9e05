package driver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"colod/coordinator/host/platform"
	"colod/coordinator/host/statedir"
	"colod/qmp"
)

// This file checks a QEMU that an earlier run of colod has left running, before the driver adopts
// it. A secondary that has loaded only part of a checkpoint must never take over.
//
// d.disks keeps the records of the VM's disk images (package storage). The state connection carries
// the VM's memory and checkpoints between the hosts.

// adoptedLoad is how long a secondary that an earlier run of colod has left may take to complete
// its checkpoint.
const adoptedLoad = 3 * time.Second

// isInCheckpoint reports whether QEMU's run state shows that a checkpoint has stopped it. The state
// is "prelaunch" after a reset that precedes the load.
func isInCheckpoint(st qmp.Status) bool { return st.Status == "colo" || st.Status == "prelaunch" }

// checkIntact checks that QEMU does not hold a half-loaded checkpoint. It returns qmp.ErrGuestEnded
// for a secondary that stays stopped in a checkpoint, unless the earlier run of colod has noted
// that the load never began. Any other error means that the answer is not known yet.
func (d *Driver) checkIntact(ctx context.Context, qemu platform.QEMU) error {
	for began := time.Now(); time.Since(began) < adoptedLoad; time.Sleep(adoptedLoad / 100) {
		// Only a secondary loads checkpoints. IsUnloaded finds the note that the state connection
		// ended before the last checkpoint had arrived, so QEMU has loaded none of it.
		if c, err := qemu.QueryColo(ctx); err != nil || c.Mode != "secondary" || statedir.IsUnloaded(d.dir) {
			return err
		}
		if st, err := qemu.QueryStatus(ctx); err != nil || !isInCheckpoint(st) {
			return err
		}
	}
	return fmt.Errorf("%w: the secondary is stopped within a checkpoint, which it may have loaded in part", qmp.ErrGuestEnded)
}

// adoptIntactQEMU returns the QEMU that an earlier run of colod has left. If that QEMU may have
// loaded half of a checkpoint, it is ended before this host can claim the VM, and the error is
// qmp.ErrNoQEMU. Its images still have all that the primary has written.
func (d *Driver) adoptIntactQEMU(ctx context.Context) (platform.QEMU, error) {
	qemu, err := d.platform.AdoptQEMU(ctx, d.dir)
	if err != nil {
		return nil, err
	}
	if err = d.checkIntact(ctx, qemu); !errors.Is(err, qmp.ErrGuestEnded) {
		d.isUnchecked = err != nil
		return qemu, nil
	}
	d.log.Warn().Err(err).Int("pid", qemu.PID()).Msg("the QEMU that was found cannot take over, and is ended")
	// Adopted and Left note which image files this QEMU had, and how it has left them.
	d.disks.Adopted()
	if err := qemu.Kill(ctx); err != nil {
		return nil, fmt.Errorf("end QEMU (process %d): %w", qemu.PID(), err)
	}
	d.disks.Left()
	if err := qemu.Remove(); err != nil {
		d.log.Warn().Err(err).Msg("cannot remove what QEMU left")
	}
	return nil, qmp.ErrNoQEMU
}
