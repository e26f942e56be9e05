package backup

import (
	"context"
	"errors"
	"fmt"
	"io"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/util/bounded"
)

// This file backs up a VM that is shut down. Its images are read on the host that ran it last. A
// backup never delays the VM's start: a start ends the backup.
//
// In the ownership record, Ended says that the VM was shut down, and the generation grows with each
// change. So the backup keeps the generation of the shutdown in b.stop, and any other generation
// means that the VM may have been started. The reader is the client that fetches the data by NBD.

var errStarted = api.WithCode(api.CodeTemporary, errors.New("the VM was started during its backup; start the backup again"))

// findStop returns the generation of the ownership record that says that the VM was shut down on
// this host. It returns 0 if the VM runs, may run, or ran elsewhere.
func (k *Backups) findStop() uint64 {
	state, _, _ := k.Where()
	if r := k.Record(); state == pair.Stopped && r.Ended && r.Primary == k.Host && k.QEMU() == nil {
		return r.Generation
	}
	return 0
}

// backUpStopped is Backup for a VM that is shut down. The caller has made b the current backup.
func (k *Backups) backUpStopped(ctx context.Context, b *backup, begun func(*api.BackupSnapshot) error) error {
	if err := k.CheckImages(); err != nil {
		return fmt.Errorf("the VM is shut down, and its disks on host %s cannot be backed up: %w", k.Host, err)
	}
	server, err := serveImages(b.ctx, k.Layout)
	if err != nil && k.findStop() != b.stop {
		return errStarted
	} else if err != nil {
		return fmt.Errorf("the VM is shut down, and its disks on host %s cannot be backed up: %w", k.Host, err)
	}
	defer server.stop()
	b.offered.Store(&server.sock)
	b.Time, b.Note, b.Stopped = time.Now(), "the VM is shut down", fmt.Sprint(b.stop, server.stamp)
	b.Disks = server.disks
	k.Log.Info().Msg("a backup of the disks of the stopped VM has begun")
	if err := begun(&b.BackupSnapshot); err != nil {
		return err
	}
	_ = bounded.Poll(b.ctx, 200*time.Millisecond, func() (bool, error) { return k.checkStillStopped(b) != nil, nil })
	return b.await(ctx)
}

// checkStillStopped ends the backup if the VM has been started.
func (k *Backups) checkStillStopped(b *backup) error {
	if k.findStop() == b.stop {
		return nil
	}
	b.cancel(errStarted)
	return errStarted
}

// stoppedReader is the connection to the reader of a stopped VM. It passes data on only if the VM
// is still shut down after the data was read. The ownership record changes before any QEMU opens
// the images, so the reader never gets a block that a start has changed.
type stoppedReader struct {
	io.ReadWriteCloser
	check func() error
}

func (r stoppedReader) Write(data []byte) (int, error) {
	if err := r.check(); err != nil {
		return 0, err
	}
	return r.ReadWriteCloser.Write(data)
}
