package disk

import (
	"errors"
	"slices"
	"strings"

	"colod/qmp"
)

// Errors that a caller decides on.
var (
	// ErrUnfinished: the image here is an unfinished copy of the other host's.
	ErrUnfinished = errors.New("unfinished copy")
	// ErrStale: another host's copy of the VM has continued without this image.
	ErrStale = errors.New("older than another host's")
	// ErrUncertain: whether the overlays or the images hold the newest state cannot be told.
	ErrUncertain = errors.New("what they hold is not certain")
	// ErrLedger: the ledger, which records the state of this host's images, cannot be read. A full
	// copy writes it again.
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
