package disk

import (
	"errors"
	"slices"
	"strings"

	"colod/qmp"
)

// Errors that a caller decides on.
var (
	// ErrUnfinished: the image here is an unfinished copy of the other node's.
	ErrUnfinished = errors.New("unfinished copy")
	// ErrStale: another node's guest has gone on without this image.
	ErrStale = errors.New("older than another host's")
	// ErrUncertain: whether the overlays or the images hold the newest state cannot be told.
	ErrUncertain = errors.New("what they hold is not certain")
	// ErrLedger: what this node knows of the worth of its images cannot be read. A full copy makes
	// it new.
	ErrLedger = errors.New("ledger of disks is damaged")
	// ErrImage: an image does not fit: absent, of another format or size, locked, no rights, no
	// space.
	ErrImage = errors.New("image cannot be used")
)

// isRefusal reports whether QEMU has answered err's command with any error.
func isRefusal(err error) bool { return qmp.IsRefusedWith(err, "") }

// absent reports that QEMU refused because what was named is not there.
func absent(err error) bool {
	var e *qmp.Error
	if !errors.As(err, &e) || e.Cause != nil {
		return false
	}
	if e.Class == "DeviceNotFound" || e.Class == "DeviceNotActive" {
		return true
	}
	return slices.ContainsFunc([]string{"Failed to find node with node-name", "Cannot find device", "does not have child", "Job not found", "NBD server not running", "is not found"},
		func(s string) bool { return strings.Contains(e.Desc, s) })
}
