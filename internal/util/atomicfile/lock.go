package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"syscall"
)

// Lock waits until no other caller has locked the file at path. Hold it from reading a file until
// it is replaced, so that two changes at once do not lose one. The lock ends with the process.
func Lock(path string) (unlock func(), err error) {
	for {
		f, err := os.OpenFile(path, os.O_RDWR, 0) // NFS locks only files that are open for writing
		if errors.Is(err, fs.ErrPermission) {
			f, err = os.Open(path)
		}
		if err != nil {
			return nil, err
		}
		for err = syscall.EINTR; errors.Is(err, syscall.EINTR); {
			err = syscall.Flock(int(f.Fd()), syscall.LOCK_EX)
		}
		var locked, named fs.FileInfo
		if err == nil {
			locked, err = f.Stat()
		}
		if err == nil {
			named, err = os.Stat(path)
		}
		if err == nil && os.SameFile(locked, named) {
			return func() { f.Close() }, nil
		}
		f.Close()
		if err != nil {
			return nil, &fs.PathError{Op: "lock", Path: path, Err: err}
		}
		// The previous holder has replaced the file, so the lock was on the old one.
	}
}
