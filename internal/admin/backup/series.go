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
)

// A series is a directory with one directory for each regular backup of a guest, named by its time.
// Only what colod has made there is ever deleted.

const seriesTime = "2006-01-02-150405"

// member is a complete backup of a series.
type member struct {
	dir      string
	manifest *manifest
	images   []string
}

func (m *member) order() time.Time { return cmp.Or(m.manifest.Order, m.manifest.Time) }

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
				all = append(all, member{dir, l.manifest, images})
			}
			break
		}
	}
	slices.SortStableFunc(all, func(a, b member) int { return a.order().Compare(b.order()) })
	return all
}

// hasDay reports whether a series has a complete backup of that day.
func hasDay(series string, day time.Time) bool {
	return slices.ContainsFunc(listSeries(series), func(m member) bool { return isSameDay(m.manifest.Time, day) })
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

// findNewest returns the newest backup of a series; nil if it has none. It fails if a later one is
// damaged: a check must not pass, nor a restore lose a day, because that one was skipped.
func findNewest(series string) (newest *member, err error) {
	if all := listSeries(series); len(all) > 0 {
		newest = &all[len(all)-1]
	}
	for _, dir := range slices.Backward(memberDirs(series)) {
		if newest != nil && dir == newest.dir {
			break
		}
		if err := checkHeaders(dir); err != nil && newest != nil {
			return nil, fmt.Errorf("the newest backup cannot be used: %w; name an older one, such as %s", err, newest.dir)
		} else if err != nil {
			return nil, err
		}
	}
	return newest, nil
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

// beginSeries returns the directory for a new backup of pair in root, which must exist: it may be on
// a file system that is not mounted.
func beginSeries(root, pair string, now time.Time) (string, error) {
	switch st, err := os.Stat(root); {
	case errors.Is(err, fs.ErrNotExist):
		return "", fmt.Errorf("the directory %s does not exist: make it, or mount its file system", root)
	case err != nil:
		return "", err
	case !st.IsDir():
		return "", fmt.Errorf("%s is no directory", root)
	}
	series := filepath.Join(root, pair)
	if err := os.Mkdir(series, 0o700); err != nil && !errors.Is(err, fs.ErrExist) {
		return "", err
	}
	for ; ; now = now.Add(time.Second) {
		dir := filepath.Join(series, now.Format(seriesTime))
		if _, err := os.Lstat(dir); errors.Is(err, fs.ErrNotExist) {
			return dir, nil
		} else if err != nil {
			return "", err
		}
	}
}

// sweepSeries removes what backups have left that were killed. No other one of the guest may run.
func sweepSeries(series string) {
	for _, dir := range memberDirs(series) {
		files, _ := os.ReadDir(dir)
		if slices.ContainsFunc(files, func(f fs.DirEntry) bool { return !strings.HasSuffix(f.Name(), part(".qcow2")) }) {
			continue
		}
		for _, f := range files {
			os.Remove(filepath.Join(dir, f.Name()))
		}
		os.Remove(dir)
	}
}

// pruneSeries deletes the oldest backups until keep are left, and returns their directories. The one
// in newest stays, whatever the clock says, and so does one that an increment needs.
func pruneSeries(newest string, keep int) (deleted []string, err error) {
	older := slices.DeleteFunc(listSeries(filepath.Dir(newest)), func(m member) bool { return m.dir == newest })
	for _, m := range older[:max(len(older)-(keep-1), 0)] {
		if slices.ContainsFunc(m.images, func(path string) bool { return len(dependents(path)) > 0 }) {
			continue
		}
		for _, path := range m.images {
			if err := os.Remove(path); err != nil {
				return deleted, err
			}
			os.Remove(dependentsList(path))
		}
		os.Remove(m.dir) // unless somebody has put other files there
		deleted = append(deleted, m.dir)
	}
	return deleted, nil
}
