package backup

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/coordinator/host/backupdir"
	"colod/internal/util/realpath"
	"colod/internal/vmid"
)

// A series is a directory with one directory for each regular backup of a VM, named by its time.
// VMs of one name share it, so the manifest in each image (manifest.go) says whose backup it is.
// Only what colod has made there of the same VM is ever deleted.

const seriesTime = "2006-01-02-150405"

// member is a complete backup of a series, or of another [place].
type member struct {
	dir      string
	manifest *manifest
	images   []string
	owner    Owner
}

func (m *member) order() time.Time { return cmp.Or(m.manifest.Order, m.manifest.Time) }

func (m *member) relateTo(vm Owner) relation { return vm.relate(m.owner, m.manifest.Time) }

// memberDirs are the directories of a series that are named by a time.
func memberDirs(series string) (all []string) {
	entries, _ := os.ReadDir(series) // what is no directory is no series
	for _, e := range entries {
		if _, err := time.Parse(seriesTime, e.Name()); err == nil && e.IsDir() {
			all = append(all, filepath.Join(series, e.Name()))
		}
	}
	return all
}

// listSeries returns the complete backups of a series, the oldest first.
func listSeries(series string) (all []member) {
	for _, dir := range memberDirs(series) {
		files, _ := os.ReadDir(dir)
		for _, f := range files {
			l, err := readLayer(filepath.Join(dir, f.Name()))
			if err != nil || l.manifest == nil || !l.manifest.Series || !imageNamed().MatchString(f.Name()) {
				continue
			}
			if images, err := findSiblings(l); err == nil {
				all = append(all, member{dir, l.manifest, images, l.manifest.readOwner()})
			}
			break
		}
	}
	slices.SortStableFunc(all, func(a, b member) int { return a.order().Compare(b.order()) })
	return all
}

// listOwn returns the backups that count as those of this VM at this site, the oldest first.
func listOwn(series string, vm Owner) []member {
	return slices.DeleteFunc(listSeries(series), func(m member) bool { return m.relateTo(vm) != own })
}

// hasDay reports whether a series has a complete backup of the VM of that day.
func hasDay(series string, vm Owner, day time.Time) bool {
	return slices.ContainsFunc(listSeries(series), func(m member) bool {
		// If only the name of the VM is known, a backup without an ID counts as its own.
		return isSameDay(m.manifest.Time, day) && (m.relateTo(vm) == own || vm == Owner{} && m.owner.Identity == nil)
	})
}

// isSameDay reports whether two times have the same date in this host's time zone.
func isSameDay(a, b time.Time) bool {
	return a.Local().Format(time.DateOnly) == b.Local().Format(time.DateOnly)
}

// nextOrder places a backup that is made now behind all others of its series.
func nextOrder(series string, now time.Time) time.Time {
	if all := listSeries(series); len(all) > 0 && !now.After(all[len(all)-1].order()) {
		return all[len(all)-1].order().Add(time.Second)
	}
	return now
}

// checkHeaders fails if a backup that was once complete has lost an image or a header.
func checkHeaders(dir string) error {
	files, err := os.ReadDir(dir)
	if err != nil {
		return err
	}
	for _, f := range files {
		if !imageNamed().MatchString(f.Name()) {
			continue
		}
		l, err := readLayer(filepath.Join(dir, f.Name()))
		switch {
		case err != nil:
			return err
		case l.broken != nil:
			return fmt.Errorf("%s is damaged: %w", l.path, l.broken)
		case l.manifest != nil:
			if _, err := findSiblings(l); err != nil {
				return err
			}
		}
	}
	return nil
}

// openSeries returns the directory of vm's series in root, which must exist: it may be on a file
// system that is not mounted.
func openSeries(root, vm string) (string, error) {
	switch st, err := os.Stat(root); {
	case errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("the directory %s does not exist: make it, or mount its file system", root)
	case err != nil:
		return "", err
	case !st.IsDir():
		return "", fmt.Errorf("%s is no directory", root)
	}
	series := filepath.Join(root, vm)
	if err := os.Mkdir(series, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	return series, nil
}

// noteMount makes later backups to dir fail if its present mount is missing. A user who may not
// write in state_dir still gets the backup.
func noteMount(dir, stateDir string) {
	_ = backupdir.NoteMount(realpath.Resolve(makeAbsolute(dir)), stateDir)
}

// writerPrefix begins the name of an empty file in the directory of an incomplete backup, whose
// images do not say yet whose they are. The rest of the name is a mark of the VM: a random name
// that this site has given it (package vmid).
const writerPrefix = ".written-by-"

// addMember makes the directory of a new backup. Another site may begin one in the same second.
func addMember(series string, vm Owner, now time.Time) (string, error) {
	for ; ; now = now.Add(time.Second) {
		dir := filepath.Join(series, now.Format(seriesTime))
		err := os.Mkdir(dir, 0o700)
		if err == nil && vm.Identity != nil && len(vm.Identity.Marks) > 0 {
			err = os.WriteFile(filepath.Join(dir, writerPrefix+filepath.Base(vm.Identity.Marks[0])), nil, 0o600)
		}
		if !errors.Is(err, fs.ErrExist) {
			return dir, err
		}
	}
}

// closeMember removes the writer's name from the directory of a backup, and the directory if it is
// empty.
func closeMember(dir string) {
	files, _ := os.ReadDir(dir) // what cannot be listed stays
	for _, f := range files {
		if strings.HasPrefix(f.Name(), writerPrefix) {
			os.Remove(filepath.Join(dir, f.Name()))
		}
	}
	os.Remove(dir)
}

// sweepSeries removes what killed backups of this VM have left. No other backup of this VM may run
// meanwhile. A backup of another VM with this name may run, and writes nothing for as long as it
// compares its images.
func sweepSeries(series string, vm Owner) {
	for _, dir := range memberDirs(series) {
		files, _ := os.ReadDir(dir)
		mine, complete := false, false
		for _, f := range files {
			mark, isWriter := strings.CutPrefix(f.Name(), writerPrefix)
			mine = mine || isWriter && vm.Identity.IsSameInstance(&vmid.VMIdentity{Marks: []string{mark}})
			complete = complete || !isWriter && !strings.HasSuffix(f.Name(), part(".qcow2"))
		}
		if complete || !mine {
			continue
		}
		for _, f := range slices.Backward(files) { // the writer's name goes last
			os.Remove(filepath.Join(dir, f.Name()))
		}
		os.Remove(dir)
	}
}
