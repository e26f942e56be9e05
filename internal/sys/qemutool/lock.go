package qemutool

import (
	"os"

	"golang.org/x/sys/unix"
)

// Bytes of an image that QEMU locks (block/file-posix.c): somebody writes it, or does not want
// others to.
const (
	lockWrites   = 101
	lockNoWrites = 201
)

// IsLocked reports whether a QEMU writes an image, or keeps others from writing it.
func IsLocked(path string) (bool, error) {
	f, err := os.OpenFile(path, os.O_RDWR, 0)
	if err != nil {
		return false, err
	}
	defer f.Close()
	for _, at := range []int64{lockWrites, lockNoWrites} {
		l := unix.Flock_t{Type: unix.F_WRLCK, Start: at, Len: 1}
		if err := unix.FcntlFlock(f.Fd(), unix.F_OFD_GETLK, &l); err != nil {
			return false, nil //nolint:nilerr // this file system has none: QEMU will say what it needs
		}
		if l.Type != unix.F_UNLCK {
			return true, nil
		}
	}
	return false, nil
}
