package atomicfile

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"sync"
)

// SyncFiles writes files to the disk, whoever has written them. They are synced at the same time,
// so that they share the commits of the file system's journal.
func SyncFiles(paths ...string) error {
	errs := make([]error, len(paths))
	var all sync.WaitGroup
	for i, path := range paths {
		all.Go(func() { errs[i] = SyncDir(path) })
	}
	all.Wait()
	return errors.Join(errs...)
}

// MkdirAll is [os.MkdirAll] for directories that have to survive a crash of the host.
func MkdirAll(dir string, mode fs.FileMode) error {
	var parents []string
	for d := filepath.Clean(dir); d != filepath.Dir(d); d = filepath.Dir(d) {
		if _, err := os.Stat(d); !errors.Is(err, fs.ErrNotExist) {
			break
		}
		parents = append(parents, filepath.Dir(d))
	}
	if err := os.MkdirAll(dir, mode); err != nil {
		return err
	}
	return SyncFiles(parents...)
}

// Rename is [os.Rename] that survives a crash of the host. The file's content must be on the disk.
func Rename(from, to string) error {
	if err := os.Rename(from, to); err != nil {
		return err
	}
	return SyncFiles(filepath.Dir(to), filepath.Dir(from))
}
