package witness

import (
	"context"
	"crypto/rand"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/util/bounded"
)

// This file checks whether File, the witness in a directory (file.go), could decide a takeover now.
// A takeover needs a swap: the replacement of the VM's ownership record.

// Ready checks that a swap would succeed. It locks and reads each VM's record. Then it writes a
// test file into the directory as a swap does, and removes that file again.
func (f *File) Ready(ctx context.Context, vms ...string) error {
	// A file system that does not answer blocks its caller, even after the context has ended. So
	// only one goroutine at a time may access it here.
	if err := bounded.Poll(ctx, 5*time.Millisecond, func() (bool, error) { return f.trying.CompareAndSwap(false, true), nil }); err != nil {
		return f.notReady(err)
	}
	done := make(chan error, 1)
	go func() {
		err := f.tryWrite(ctx, vms)
		f.trying.Store(false)
		done <- err
	}()
	select {
	case err := <-done:
		return f.notReady(err)
	case <-ctx.Done():
		return f.notReady(ctx.Err())
	}
}

func (f *File) tryWrite(ctx context.Context, vms []string) error {
	if err := f.identify(); err != nil {
		return err
	}
	for _, vm := range vms {
		path, err := f.path(vm)
		if err != nil {
			return err
		}
		unlock, err := lock(ctx, path+".lock")
		if err != nil {
			return err
		}
		unlock()
		if _, err := readRecord(path, vm); err != nil {
			return err
		}
	}
	path := filepath.Join(f.dir, ".try-"+rand.Text()) // unique among VMs and hosts
	_, err := writeRecord(path, Record{})
	return errors.Join(err, remove(path))
}

func remove(path string) error {
	if err := os.Remove(path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return nil
}

// notReady turns an error of Ready into a NotReadyError, if a fix is known.
func (f *File) notReady(err error) error {
	n := &NotReadyError{Err: err, Refused: true}
	switch {
	case err == nil:
		return nil
	case errors.As(err, new(*OtherDirectoryError)):
		n.Problem = "the record directory " + f.dir + " is not the same as before"
		n.Cure = "mount its file system, or correct arbiter.file.path; " + f.identity.kept.Cure()
	case errors.Is(err, unix.EROFS):
		n.Problem = "the record directory " + f.dir + " is read-only"
		n.Cure = "mount its file system writable, and name it in ReadWritePaths= of colod's unit"
	case errors.Is(err, unix.ENOSPC), errors.Is(err, unix.EDQUOT):
		n.Problem, n.Cure = "the file system of the record directory "+f.dir+" is full", "free some space there"
	case errors.Is(err, fs.ErrPermission):
		n.Problem, n.Cure = "colod may not write to the record directory "+f.dir, "give the directory and its files to the user that colod runs as"
	case errors.Is(err, context.DeadlineExceeded):
		n.Refused = false
		n.Problem, n.Cure = "the file system of the record directory "+f.dir+" does not answer", "repair its disk or its server"
	default:
		return err // the error names the file
	}
	return n
}
