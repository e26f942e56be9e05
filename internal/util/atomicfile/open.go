package atomicfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"syscall"
)

// Open opens a file that a person has named for writing, and makes it if it is not there. What is
// in it stays. Whoever may write to the directory could have put a link or a file of his own there,
// to have root change another file or to read what is written. So a name that belongs to somebody
// else is refused.
func Open(path string, mode fs.FileMode) (f *os.File, made bool, err error) {
	f, err = os.OpenFile(path, os.O_WRONLY|os.O_CREATE|os.O_EXCL, mode)
	if !errors.Is(err, fs.ErrExist) {
		return f, err == nil, err
	}
	st, err := os.Lstat(path)
	if err != nil {
		return nil, false, err
	}
	if err := trusted(path, st); err != nil {
		return nil, false, err
	}
	flags := os.O_WRONLY | syscall.O_NOFOLLOW
	if st.Mode()&fs.ModeSymlink != 0 {
		flags = os.O_WRONLY
	}
	if f, err = os.OpenFile(path, flags, 0); err != nil {
		return nil, false, err
	}
	if st, err = f.Stat(); err == nil && st.Mode().IsRegular() {
		if err = trusted(path, st); err == nil {
			err = f.Chmod(mode)
		}
	}
	if err != nil {
		return nil, false, errors.Join(err, f.Close())
	}
	return f, false, nil
}

// Write is Open for all of a file's content.
func Write(path string, data []byte, mode fs.FileMode) error {
	f, _, err := Open(path, mode)
	if err != nil {
		return err
	}
	if err = f.Truncate(0); errors.Is(err, syscall.EINVAL) { // a pipe
		err = nil
	}
	if err == nil {
		_, err = f.Write(data)
	}
	return errors.Join(err, f.Close())
}

func trusted(path string, st fs.FileInfo) error {
	if sys, ok := st.Sys().(*syscall.Stat_t); ok && sys.Uid != 0 && int(sys.Uid) != os.Geteuid() {
		return fmt.Errorf("%s exists and belongs to another user (number %d): name another file, or remove it", path, sys.Uid)
	}
	return nil
}
