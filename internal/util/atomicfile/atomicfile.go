// Package atomicfile replaces files in one step: after a crash at any moment there is the old content or the new one.
package atomicfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
)

// ErrUnsynced says that a file was replaced, but that a crash of the host may bring the old content back.
var ErrUnsynced = errors.New("the file was replaced, its directory not synced")

// Replace replaces the file at path, which only its owner can read. Its directory must exist.
func Replace(path string, data []byte) error {
	if err := replace(path, data, true); err != nil {
		return err
	}
	if err := SyncDir(filepath.Dir(path)); err != nil {
		return fmt.Errorf("%w: %w", ErrUnsynced, err)
	}
	return nil
}

// ReplaceQuick is Replace without waiting for the disk: it is safe against the end of the process, not of the host.
func ReplaceQuick(path string, data []byte) error { return replace(path, data, false) }

func replace(path string, data []byte, sync bool) error {
	f, err := os.CreateTemp(filepath.Dir(path), Leftover(path))
	if err != nil {
		return named(path, err)
	}
	_, err = f.Write(data)
	if err == nil && sync {
		err = f.Sync()
	}
	err = errors.Join(err, f.Close())
	if err == nil {
		err = os.Rename(f.Name(), path)
	}
	if err != nil {
		return errors.Join(named(path, err), os.Remove(f.Name()))
	}
	return nil
}

// named is the error with the name of the file in place of the new one's, which is another one at each try: a cause that stays has one text.
func named(path string, err error) error {
	if p := (*fs.PathError)(nil); errors.As(err, &p) {
		return &fs.PathError{Op: "replace", Path: path, Err: p.Err}
	}
	if l := (*os.LinkError)(nil); errors.As(err, &l) {
		return &fs.PathError{Op: "replace", Path: path, Err: l.Err}
	}
	return err
}

// Leftover matches the names of what a crash may leave beside the file at path.
func Leftover(path string) string { return "." + filepath.Base(path) + ".new-*" }

// SyncDir makes new, renamed and removed files of a directory survive a crash of the host.
func SyncDir(dir string) error {
	d, err := os.Open(dir)
	if err != nil {
		return err
	}
	return errors.Join(d.Sync(), d.Close())
}
