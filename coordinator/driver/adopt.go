package driver

import (
	"context"
	"errors"
	"fmt"
	"time"

	"colod/coordinator/internal/statedir"
	"colod/coordinator/platform"
	"colod/qmp"
)

// adoptedLoad is how long a secondary that an earlier colod has left may take to complete its checkpoint.
const adoptedLoad = 3 * time.Second

// isInCheckpoint takes QEMU's run state. "prelaunch" follows a reset before the load.
func isInCheckpoint(st qmp.Status) bool { return st.Status == "colo" || st.Status == "prelaunch" }

// checkWhole returns qmp.ErrGuestEnded for a secondary that stays stopped in a checkpoint, unless the
// earlier colod has noted that its load never began. Any other error says that this is not known yet.
func (d *Driver) checkWhole(ctx context.Context, vm platform.VM) error {
	for began := time.Now(); time.Since(began) < adoptedLoad; time.Sleep(adoptedLoad / 100) {
		if c, err := vm.QueryColo(ctx); err != nil || c.Mode != "secondary" || statedir.IsUnloaded(d.dir) {
			return err
		}
		if st, err := vm.QueryStatus(ctx); err != nil || !isInCheckpoint(st) {
			return err
		}
	}
	return fmt.Errorf("%w: the secondary is stopped within a checkpoint, which it may have loaded in part", qmp.ErrGuestEnded)
}

// adoptWholeVM returns the VM that an earlier colod has left. One that may be half loaded is ended
// before it can claim anything. Its images have all that the primary has written.
func (d *Driver) adoptWholeVM(ctx context.Context) (platform.VM, error) {
	vm, err := d.platform.AdoptVM(ctx, d.dir)
	if err != nil {
		return nil, err
	}
	if err = d.checkWhole(ctx, vm); !errors.Is(err, qmp.ErrGuestEnded) {
		d.isUnchecked = err != nil
		return vm, nil
	}
	d.log.Warn().Err(err).Int("pid", vm.PID()).Msg("the QEMU that was found cannot take over, and is ended")
	d.disks.Adopted()
	if err := vm.Kill(ctx); err != nil {
		return nil, fmt.Errorf("end QEMU (process %d): %w", vm.PID(), err)
	}
	d.disks.Left()
	if err := vm.Remove(); err != nil {
		d.log.Warn().Err(err).Msg("cannot remove what QEMU left")
	}
	return nil, qmp.ErrNoVM
}
