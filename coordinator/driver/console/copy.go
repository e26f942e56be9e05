package console

import (
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"

	"colod/qmp"
)

// This file carries the console's log over a takeover. The secondary's host keeps a copy of what
// the primary printed. In a takeover that copy becomes the older part of the log. So the VM has one
// continuous log, although two QEMUs wrote it and the first one's host may be lost.
//
// The log is the file into which QEMU writes the VM's serial console, in QEMU's run directory dir.
// qmp.LogBefore names the file with its older part.
const (
	fileCopy    = "console.copy"
	filePartial = "console.copy.part" // lacks the newest output yet
	maxCopy     = 8 << 20             // bytes; as long as a log may be
	// keptCopy is how many bytes remain when a copy exceeds maxCopy
	keptCopy = 1 << 20
)

// All returns a reader of the log from its beginning, which then follows new output. size is the
// log's current length.
func All(dir string) (_ io.ReadCloser, size int64, err error) {
	tail, err := Follow(dir, 0)
	if err != nil {
		return nil, 0, err
	}
	old, err := os.Open(qmp.LogBefore(filepath.Join(dir, qmp.FileConsole)))
	if errors.Is(err, fs.ErrNotExist) {
		return tail, Size(dir), nil
	}
	var st fs.FileInfo
	if err == nil {
		st, err = old.Stat()
	}
	if err != nil {
		return nil, 0, errors.Join(fmt.Errorf("read the console's older log: %w", err), tail.Close())
	}
	return struct {
		io.Reader
		io.Closer
	}{io.MultiReader(io.LimitReader(old, st.Size()), tail), closers{old, tail}}, st.Size() + Size(dir), nil
}

type closers []io.Closer

func (all closers) Close() error {
	var errs []error
	for _, c := range all {
		errs = append(errs, c.Close())
	}
	return errors.Join(errs...)
}

// Copy stores the primary's console output until log ends. A takeover uses the copy only once the
// first size bytes have arrived.
func Copy(dir string, log io.Reader, size int64) error {
	part := filepath.Join(dir, filePartial)
	f, err := os.OpenFile(part, os.O_CREATE|os.O_RDWR|os.O_TRUNC, 0o600)
	if err != nil {
		return fmt.Errorf("copy the console's log: %w", err)
	}
	defer f.Close()
	b := make([]byte, 32<<10)
	var length int64
	for counts := false; ; {
		if !counts && size <= 0 {
			if err := os.Rename(part, filepath.Join(dir, fileCopy)); err != nil {
				return fmt.Errorf("copy the console's log: %w", err)
			}
			counts = true
		}
		n, rerr := log.Read(b)
		if _, err := f.Write(b[:n]); err != nil {
			return fmt.Errorf("copy the console's log: %w", err)
		}
		size -= int64(n)
		if length += int64(n); length > maxCopy {
			if length, err = keepEnd(f, length); err != nil {
				return fmt.Errorf("shorten the copy of the console's log: %w", err)
			}
		}
		if rerr != nil {
			return nil // the primary or the secondary has ended
		}
	}
}

// keepEnd shortens a file to its last keptCopy bytes, and returns the new size.
func keepEnd(f *os.File, size int64) (int64, error) {
	b := make([]byte, keptCopy)
	if _, err := f.ReadAt(b, size-keptCopy); err != nil {
		return 0, err
	}
	if err := f.Truncate(0); err != nil {
		return 0, err
	}
	if _, err := f.Seek(0, io.SeekStart); err != nil {
		return 0, err
	}
	_, err := f.Write(b)
	return keptCopy, err
}

// Forget removes the copy of the primary's log. It is called before a QEMU is launched.
func Forget(dir string) error {
	var errs []error
	for _, name := range []string{fileCopy, filePartial} {
		if err := os.Remove(filepath.Join(dir, name)); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, err)
		}
	}
	return errors.Join(errs...)
}

// TakeOver makes the copy the older part of the log. It discards what this QEMU printed as the
// secondary, because the primary printed that too. Without a copy the log stays as it is.
func TakeOver(dir string) error {
	log := filepath.Join(dir, qmp.FileConsole)
	err := os.Rename(filepath.Join(dir, fileCopy), qmp.LogBefore(log))
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	}
	if err == nil {
		err = os.Truncate(log, 0) // QEMU appends
	}
	if err != nil {
		return fmt.Errorf("continue the console's log: %w", err)
	}
	return nil
}
