package setup

import (
	"errors"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"syscall"

	"colod/coordinator/host/backupdir"
	"colod/coordinator/witness/registry"
)

// CleanStateDir is part of undoing colod setup. It removes the files that a host without VMs keeps
// in its state directory. It returns the paths of all other files there.
func CleanStateDir(dir string) (left []string, err error) {
	for _, name := range []string{"arbiter.id", "arbiter.address", "installation.id", "replaced-hosts", "audit.log", "notify", "certificates", "events", "checkpoints", "reports", "trial", "site", "site-keys", "site-files", "sessions", "needed", "drain"} {
		if err := os.RemoveAll(filepath.Join(dir, name)); err != nil {
			return nil, err
		}
	}
	if err := removeVMNotes(dir); err != nil {
		return nil, err
	}
	entries, err := os.ReadDir(dir)
	if errors.Is(err, os.ErrNotExist) {
		return nil, nil
	}
	for _, e := range entries {
		path := filepath.Join(dir, e.Name())
		isNote := strings.HasPrefix(e.Name(), backupdir.NotePrefix) || strings.HasPrefix(path, registry.LocateAgentPortNote(dir, ""))
		if isNote && os.Remove(path) == nil {
			continue
		}
		if syscall.Rmdir(path) != nil { // only if it is an empty directory
			left = append(left, path)
		}
	}
	return left, err
}

// removeVMNotes removes the notes on former VMs, which the next site would apply to its own VMs of
// these names. A user may have put images or backups beside the notes, and those stay. So do the
// directories disks and backing, which describe images.
func removeVMNotes(dir string) (err error) {
	for _, pattern := range []string{"pairs/*/*", "pairs/*", "guests/*", "backups/*", "backup-ages/*"} {
		names, _ := fs.Glob(os.DirFS(dir), pattern) // what cannot be read is reported as left
		for _, name := range names {
			path := filepath.Join(dir, name)
			if isCrashes, _ := filepath.Match("pairs/*/crashes", name); isCrashes || isStateFile(path) {
				err = errors.Join(err, os.RemoveAll(path))
			} else if pattern == "pairs/*" {
				_ = syscall.Rmdir(path) // only if it is empty
			}
		}
	}
	return err
}

// isStateFile reports whether a file begins with a kind of package statefile.
func isStateFile(path string) bool {
	if st, err := os.Lstat(path); err != nil || !st.Mode().IsRegular() {
		return false
	}
	f, err := os.Open(path)
	if err != nil {
		return false
	}
	defer f.Close()
	head, _ := io.ReadAll(io.LimitReader(f, 64))
	isKind, _ := regexp.Match(`^colod-[a-z-]+-[0-9]+\n`, head)
	return isKind
}
