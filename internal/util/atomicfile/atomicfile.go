// Package atomicfile replaces files in one step: after a crash at any moment there is the old
// content or the new one.
package atomicfile

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"
)

// ErrUnsynced says that a file was replaced, but that a crash of the host may bring the old content
// back.
var ErrUnsynced = errors.New("the file was replaced, its directory not synced")

// Replace replaces the file at path, which only its owner can read. Its directory must exist.
func Replace(path string, data []byte) error { return replaceSynced(path, data, nil) }

// Rewrite is Replace for a file that exists. It has its owner and mode at every moment, and a
// symbolic link to it stays one.
func Rewrite(path string, data []byte) error {
	path, err := filepath.EvalSymlinks(path)
	if err != nil {
		return err
	}
	old, err := os.Stat(path)
	if err != nil {
		return err
	}
	return replaceSynced(path, data, old)
}

func replaceSynced(path string, data []byte, like fs.FileInfo) error {
	if err := replace(path, data, true, like); err != nil {
		return err
	}
	if err := SyncDir(filepath.Dir(path)); err != nil {
		return fmt.Errorf("%w: %w", ErrUnsynced, err)
	}
	return nil
}

// ReplaceQuick is Replace without waiting for the disk: it is safe against the end of the process,
// not of the host.
func ReplaceQuick(path string, data []byte) error { return replace(path, data, false, nil) }

// replace gives the new file the owner and mode of like, unless that is nil.
func replace(path string, data []byte, sync bool, like fs.FileInfo) error {
	f, err := os.CreateTemp(filepath.Dir(path), Leftover(path))
	if err != nil {
		return named(path, err)
	}
	_, err = f.Write(data)
	if err == nil && like != nil {
		owner := like.Sys().(*syscall.Stat_t)
		err = errors.Join(f.Chown(int(owner.Uid), int(owner.Gid)), f.Chmod(like.Mode().Perm()))
	}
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

// named is the error with the name of the file in place of the new one's, which is another one at
// each try: a cause that stays has one text.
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
