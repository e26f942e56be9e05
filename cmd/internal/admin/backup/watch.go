package backup

import (
	"context"
	"fmt"
	"time"

	"colod/coordinator/api"
)

// How long a regular backup may make no progress, and how long it then has to remove its files.
// qemu-img reports each hundredth of a disk.
const (
	backupStall   = time.Hour
	backupCleanup = 10 * time.Second
)

// watchBackup runs take, and fails if that stops making progress. It does not wait for take then,
// because no context ends a system call on a network file system whose server is gone.
func watchBackup(ctx context.Context, o Options, take func(context.Context, Options) (Outcome, error)) (Outcome, error) {
	if o.Rate > 0 { // a hundredth may take any time
		return take(ctx, o)
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	stalled := time.NewTimer(backupStall)
	defer stalled.Stop()
	o.Progress = func(string, api.BackupProgress) { stalled.Reset(backupStall) }
	var done Outcome
	ended := make(chan error, 1)
	go func() {
		var err error
		done, err = take(ctx, o)
		ended <- err
	}()
	select {
	case err := <-ended:
		return done, err
	case <-stalled.C:
	}
	cancel()
	select {
	case <-ended:
	case <-time.After(backupCleanup):
	}
	return Outcome{VM: o.VM}, fmt.Errorf("backup %s: no progress for an hour: check the storage of %s, and the VM's disks", o.VM, o.To)
}
