// Package backupdir keeps backups from going to the host's own disk while their share is not
// mounted. Such a backup would be lost with the host, and the next mount would hide it.
//
// A mount point without its file system is an ordinary directory, so the evidence must come from
// elsewhere: /etc/fstab, a mount unit of systemd, or a note in state_dir that this host has once
// seen the backups' directory on that mount. A directory without such evidence is local on purpose.
package backupdir

import (
	"errors"
	"fmt"
	"io/fs"
	"net/url"
	"os"
	"path/filepath"
	"slices"

	"github.com/coreos/go-systemd/v22/unit"

	"colod/internal/util/atomicfile"
	"colod/internal/util/realpath"
)

// NotePrefix begins the name of an empty file in state_dir. The rest of the name is a mount point
// that has held backups.
const NotePrefix = "backup-mount."

// host is where the evidence comes from.
type host struct {
	root     string // above /etc and /proc; "" except in tests
	stateDir string // "" if it is not known
}

// CheckMounted returns an error if path belongs on a file system that is not mounted. path need not
// exist, and stateDir may be "". The call waits for a share that hangs.
func CheckMounted(path, stateDir string) error { return host{stateDir: stateDir}.checkMounted(path) }

// NoteMount stores on which mount dir is, unless that is the root file system. It follows no links,
// so it never waits for a share.
func NoteMount(dir, stateDir string) error { return host{stateDir: stateDir}.noteMount(dir) }

func (h host) checkMounted(path string) error {
	path, err := filepath.Abs(path)
	if err != nil {
		return err
	}
	_, _ = os.Stat(path + "/.") // an automounter mounts the share now
	real := realpath.Resolve(path)
	mounts, err := h.readMounts()
	if err != nil {
		return fmt.Errorf("cannot find out whether the file system of %s is mounted: %w", path, err)
	}
	present, fstab := findMount(mounts, real).point, h.readFstab()
	for _, point := range slices.Concat(listAncestors(real), listAncestors(path)) {
		if at := realpath.Resolve(point); !realpath.IsWithin(real, at) || realpath.IsWithin(present, at) {
			continue
		}
		if cure := h.explainExpected(point, fstab); cure != "" {
			return fmt.Errorf("%s is not mounted, so the backup would go to another disk of this host: mount it. To use that disk anyway, %s", point, cure)
		}
	}
	return nil
}

// explainExpected returns how to withdraw the evidence that point is a mount point, or "" if there
// is no such evidence.
func (h host) explainExpected(point string, fstab []string) string {
	unitFile := "/etc/systemd/system/" + unit.UnitNamePathEscape(point) + ".mount"
	switch {
	case slices.Contains(fstab, point):
		return "take " + point + " out of /etc/fstab"
	case isFile(h.root + unitFile): // a masked unit is a link to /dev/null
		return "delete " + unitFile
	case h.stateDir != "" && isFile(h.locateNote(point)):
		return "delete " + h.locateNote(point)
	}
	return ""
}

func (h host) noteMount(dir string) error {
	mounts, err := h.readMounts()
	if err != nil {
		return err
	}
	m := findMount(mounts, filepath.Clean(dir))
	if h.stateDir == "" || m.point == "/" || m.isPrivate() {
		return nil
	}
	// O_EXCL keeps root from following a link in the daemon's directory.
	f, err := os.OpenFile(h.locateNote(m.point), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
	if errors.Is(err, fs.ErrExist) {
		return nil
	} else if err != nil {
		return err
	}
	return errors.Join(f.Close(), atomicfile.SyncDir(h.stateDir))
}

func (h host) locateNote(point string) string {
	return filepath.Join(h.stateDir, NotePrefix+url.PathEscape(point))
}

// listAncestors returns a clean absolute path and the directories above it, except for the root.
func listAncestors(path string) (all []string) {
	for ; path != "/"; path = filepath.Dir(path) {
		all = append(all, path)
	}
	return all
}

func isFile(path string) bool {
	st, err := os.Stat(path)
	return err == nil && st.Mode().IsRegular()
}
