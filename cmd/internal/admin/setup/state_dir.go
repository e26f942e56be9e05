package setup

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"colod/coordinator/host/backupdir"
)

// CleanStateDir is part of undoing colod setup. It removes the files that a host without VMs keeps
// in its state directory. It returns the paths of all other files there.
func CleanStateDir(dir string) (left []string, err error) {
	for _, name := range []string{"arbiter.id", "arbiter.address", "installation.id", "replaced-hosts", "audit.log", "notify", "certificates", "events", "checkpoints", "trial", "site", "site-keys", "site-files", "sessions", "needed"} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return nil, err
		}
	}
	// The next site would take the record of a former VM for that of its own VM of this name.
	vms, _ := os.ReadDir(filepath.Join(dir, "pairs")) // what cannot be read is reported as left
	for _, p := range vms {
		path := filepath.Join(dir, "pairs", p.Name())
		for _, note := range []string{"newest-record", "history"} {
			if err := os.Remove(filepath.Join(path, note)); err != nil && p.IsDir() && !errors.Is(err, os.ErrNotExist) {
				return nil, err
			}
		}
		_ = syscall.Rmdir(path) // notes about images stay with the images
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		if strings.HasPrefix(e.Name(), backupdir.NotePrefix) && os.Remove(path) == nil {
			continue
		}
		if syscall.Rmdir(path) != nil { // only if it is an empty directory
			left = append(left, path)
		}
	}
	return left, err
}
