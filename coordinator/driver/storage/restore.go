package storage

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/util/sparse"
	"colod/qmp/disk"
)

// A restore is a rollback (rollback.go) whose new images come from a backup in the request, and not
// from a snapshot on this host. The VM is shut down, gets the new images, and is started again. Its
// former images become a snapshot. r.layout manages these files on this host.

// CheckRestore returns why the VM cannot be restored now from the backup that req describes.
func (r *Requests) CheckRestore(req api.RestoreRequest) error {
	if !r.Replicates() {
		return errors.New("colod manages no disks of this VM: list them under disks in colod.yaml, or restore it under another name")
	}
	if err := errors.Join(r.checkSnapshotsHere(), r.Released()); err != nil {
		return err
	}
	deleted := make(chan bool, 1)
	r.Loop(func(m *pair.Machine) { deleted <- m.Deleted() })
	select {
	case <-r.Ctx.Done():
		return r.Ctx.Err()
	case yes := <-deleted:
		if yes {
			return fmt.Errorf("the VM was deleted: run colod delete %s, then restore it", r.VMConfig.Name)
		}
	}
	return r.layout.FitRestore(restoreDisks(req))
}

func restoreDisks(req api.RestoreRequest) (all []disk.SavedDisk) {
	for _, d := range req.Disks {
		all = append(all, disk.SavedDisk{Disk: d.Disk, Size: d.Size, Bytes: d.Bytes})
	}
	return all
}

// RestoreBackup gives the VM the disks of a backup, as Rollback gives it those of a snapshot.
// content has the disks in the format of package sparse. tell is not called before all of content
// is read.
func (r *Requests) RestoreBackup(ctx context.Context, req api.RestoreRequest, content io.Reader, tell func(api.SnapshotProgress),
) (*api.Snapshot, error) {
	if err := r.CheckRestore(req); err != nil {
		return nil, err
	}
	// beginSaving takes the lock for all work on the VM's snapshots.
	if err := r.beginSaving(); err != nil {
		return nil, err
	}
	defer r.saving.Unlock()
	var variables *disk.Variables
	if path := r.layout.VariablesPath; path != "" && len(req.Variables) > 0 {
		variables = &disk.Variables{Path: path, Data: req.Variables}
	}
	disksLeft := len(req.Disks)
	receive := func(d disk.SavedDisk, f *os.File) error {
		if err := sparse.Receive(content, f, d.Size); err != nil {
			return err
		}
		if disksLeft--; disksLeft > 0 {
			return nil
		}
		if n, err := io.CopyN(io.Discard, content, 1); n > 0 || !errors.Is(err, io.EOF) {
			return errors.Join(errors.New("the request does not end after the last disk"), err)
		}
		return nil
	}
	name := "the backup of " + req.Time.Local().Format("2006-01-02 15:04:05")
	return r.replaceDisks(ctx, tell, func(kept disk.Saved) (*disk.Rollback, error) {
		return r.layout.PrepareRestore(ctx, name, restoreDisks(req), variables, kept, receive, func(i int, done, total int64) {
			tell(api.SnapshotProgress{What: fmt.Sprintf("making the image of disk %d", i), Done: done, Total: total})
		})
	})
}

// waitsForImages reports whether the VM is not started because its images here are lost. The VM
// cannot be shut down then, and needs a restore.
func (r *Requests) waitsForImages(state pair.State) bool {
	return state == pair.Idle && r.QEMU() == nil && r.Worth(true).Lost != ""
}
