package coordinator

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/coordinator/driver/supervise"
	"colod/internal/sys/diskspace"
)

// This file has the regular checks of the host's directories and free space, which supervise.go
// registers. state_dir holds what colod must keep across a reboot. An error that is marked with
// supervise.Certain appears in the status at once, without a second check.

// checkStateDir returns an error if state_dir cannot be written. The VMs keep running without it,
// so nobody would otherwise notice the fault before the directory is needed.
func (d *Daemon) checkStateDir(context.Context) error {
	return checkWritable(d.cfg.StateDir, "save events, maintenance and the state of disks")
}

// checkWritable returns an error if dir cannot be written. loss names what colod cannot do then.
func checkWritable(dir, loss string) error {
	err := tryWriting(filepath.Join(dir, ".writable"))
	if err == nil {
		return nil
	}
	cure := "repair the file system"
	switch {
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		cure = "make space there"
	case errors.Is(err, unix.EROFS):
		cure = "find the cause in the host's kernel log, repair the file system, and mount it again"
	case errors.Is(err, unix.EACCES):
		cure = "give the directory back to colod's user"
	}
	return supervise.Certain(fmt.Errorf("colod cannot %s: %w: %s", loss, err, cure))
}

// tryWriting writes a block to a file, which is removed again.
func tryWriting(path string) error {
	err := os.WriteFile(path, make([]byte, 4096), 0o600)
	if gone := os.Remove(path); err == nil {
		err = gone
	}
	return err
}

// checkStorage warns before the file systems of the images are full. Both hosts have the same
// images, so they tend to fill up at the same moment, and a takeover does not help then.
func (d *Daemon) checkStorage(context.Context) error {
	var vms []*config.Pair
	for _, drv := range d.roster.Drivers() {
		vms = append(vms, drv.Config())
	}
	if err := diskspace.Check(d.cfg.StateDir, config.ListOwnImages(vms)); err != nil {
		return supervise.Certain(err)
	}
	return nil
}
