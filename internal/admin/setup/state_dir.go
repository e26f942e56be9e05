package setup

import (
	"errors"
	"os"
	"path/filepath"
	"syscall"
)

// CleanStateDir removes the files that a node without pairs keeps in its state directory. It
// returns the paths of all other files there.
func CleanStateDir(dir string) (left []string, err error) {
	for _, name := range []string{"arbiter.id", "audit.log", "notify", "certificates", "events", "checkpoints", "trial"} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return nil, err
		}
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		if path := filepath.Join(dir, e.Name()); syscall.Rmdir(path) != nil { // only if it is an empty directory
			left = append(left, path)
		}
	}
	return left, err
}
