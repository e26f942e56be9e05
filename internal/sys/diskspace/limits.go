package diskspace

import (
	"errors"
	"io"
	"os"
	"path/filepath"

	"golang.org/x/sys/unix"
)

// Free returns the bytes that a user can still write to the file at path, which need not exist yet.
// A file system that reports no size is an error, and not full.
func Free(path string) (int64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(findExisting(path), &st); err != nil {
		return 0, &os.PathError{Op: "statfs", Path: path, Err: err}
	}
	if st.Blocks == 0 { // such as an image that QEMU exports through FUSE
		return 0, &os.PathError{Op: "statfs", Path: path, Err: errors.ErrUnsupported}
	}
	return int64(st.Bavail) * int64(st.Frsize), nil
}

// findExisting returns path, or the nearest directory above it that exists.
func findExisting(path string) string {
	for ; path != filepath.Dir(path); path = filepath.Dir(path) {
		if _, err := os.Stat(path); err == nil {
			break
		}
	}
	return path
}

// AllowsLength reports whether the file system lets the file at path, which need not exist yet,
// have this length. It changes no file: the kernel refuses to seek beyond the largest one. What
// cannot be examined counts as allowed.
func AllowsLength(path string, length int64) bool {
	f, err := os.OpenFile(path, os.O_RDONLY|unix.O_NONBLOCK, 0)
	if errors.Is(err, os.ErrNotExist) {
		f, err = os.OpenFile(findExisting(path), os.O_RDWR|unix.O_TMPFILE, 0o600)
	}
	if err != nil {
		return true
	}
	defer f.Close()
	_, err = f.Seek(length, io.SeekStart)
	return !errors.Is(err, unix.EINVAL)
}
