package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"
)

// This file finds a VM's backups in a directory, and chooses the newest one for a restore. A member
// is a complete backup, and a series is a directory with one subdirectory per backup (series.go).
// Different VMs can have one name, so each backup has an owner, and a relation to the VM that asks
// (owner.go). Each image describes itself in a manifest (manifest.go).

// A place is all that a directory stands for when a user names it for a list or a restore. That is
// backup.to, the series of one VM in it, or a directory into which the user has made backups.
type place struct {
	dir    string
	names  []string // of the VM: the one that was asked for, and that of the directory
	series []string // some of them may not exist
}

// newPlace fails if the directory cannot be read. A VM's nightly series need not exist if it has
// requested backups, as before its first night.
func newPlace(dir, vm string) (place, error) {
	whole := makeAbsolute(dir)
	requested := filepath.Join(filepath.Dir(whole), requestedDir, filepath.Base(whole))
	p := place{
		dir: whole, names: []string{vm, filepath.Base(whole)},
		series: []string{whole, requested, filepath.Join(whole, vm), filepath.Join(whole, requestedDir, vm)},
	}
	_, err := os.ReadDir(dir)
	if errors.Is(err, fs.ErrNotExist) && len(memberDirs(requested)) > 0 {
		err = nil
	}
	return p, err
}

// listBackups returns the complete backups, the oldest first.
func (p place) listBackups() []member {
	all, _ := p.readSingleBackups()
	for _, series := range p.series {
		all = mergeByTime(all, listSeries(series))
	}
	return all
}

// mergeByTime keeps the order within each list, which also holds after a clock was set back.
func mergeByTime(a, b []member) []member {
	all := make([]member, len(a)+len(b))
	for i := range slices.Backward(all) {
		later := &b
		if len(b) == 0 || len(a) > 0 && a[len(a)-1].manifest.Time.After(b[len(b)-1].manifest.Time) {
			later = &a
		}
		last := len(*later) - 1
		all[i], *later = (*later)[last], (*later)[:last]
	}
	return all
}

// unreadImage is a file that may have been a backup of the VM.
type unreadImage struct {
	modified time.Time
	err      error
}

// readSingleBackups returns the VM's backups that are directly in the directory, the oldest first.
// The user has chosen their names, as for increments.
func (p place) readSingleBackups() (all []member, unread []unreadImage) {
	files, _ := os.ReadDir(p.dir) // newPlace has reported what is wrong with it
	for _, f := range files {
		st, err := f.Info()
		if err != nil || !st.Mode().IsRegular() || strings.HasSuffix(f.Name(), part("")) {
			continue
		}
		l, err := readLayer(filepath.Join(p.dir, f.Name()))
		if err == nil && l.broken != nil {
			err = fmt.Errorf("%s is damaged: %w", l.path, l.broken)
		}
		switch {
		case err != nil && p.mayBeOwn(f.Name(), l):
			unread = append(unread, unreadImage{st.ModTime(), err})
		case err != nil || l.manifest == nil || !slices.Contains(p.names, l.manifest.VM):
		case !slices.ContainsFunc(all, func(m member) bool { return m.manifest.ID == l.manifest.ID }):
			if images, err := findSiblings(l); err == nil {
				all = append(all, member{p.dir, l.manifest, images, l.manifest.readOwner()})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b member) int { return a.manifest.Time.Compare(b.manifest.Time) })
	return all, unread
}

// mayBeOwn reports whether a file without a readable manifest may be a backup that the user has
// named. l is nil if even its header cannot be read. findImages judges the names that colod gives.
func (p place) mayBeOwn(name string, l *layer) bool {
	if imageNamed().MatchString(name) {
		return false
	}
	if l != nil {
		if found := markText().FindStringSubmatch(l.mark); found != nil {
			return slices.Contains(p.names, found[2])
		}
	}
	return strings.HasSuffix(name, ".qcow2")
}

// choice is the backup that a restore takes from a directory.
type choice struct {
	images     []string
	isNewest   bool     // the directory is not that of one backup
	unfinished []string // see Backup
}

// findNewest is chooseNewest for a place; nil if it has no backup. It fails if a later backup is
// damaged: a check must not pass, nor a restore lose a day, because that one was skipped.
func (p place) findNewest(vm *Owner) (newest *member, c choice, err error) {
	all := p.listBackups()
	if len(all) > 0 {
		if newest, err = p.chooseNewest(all, vm); err != nil {
			return nil, c, err
		}
		c = choice{images: newest.images, isNewest: len(all) > 1 || newest.dir != p.dir}
	}
	c.unfinished, err = p.checkLater(newest)
	if err != nil && newest != nil {
		err = fmt.Errorf("the newest backup cannot be used: %w; name an older one, such as %s", err, p.locate(newest))
	}
	return newest, c, err
}

// chooseNewest returns the newest backup that the VM would want. Without a VM, or if none is its
// own, it fails unless all are of one VM.
func (p place) chooseNewest(all []member, vm *Owner) (*member, error) {
	if vm != nil {
		// A VM that was set up again from its old files has a new ID. Backups without an ID
		// then look like its own, although they are older than those with its former ID.
		known := slices.ContainsFunc(all, func(m member) bool { return vm.Identity.IsSameVM(m.owner.Identity) })
		for _, least := range []relation{ancestor, uncertain} {
			for i, m := range slices.Backward(all) {
				if m.relateTo(*vm) >= least || !known && m.owner.Identity != nil && vm.SharesMAC(m.owner) {
					return &all[i], nil
				}
			}
		}
	}
	var heads []*member // the newest of each VM
	var choices []string
	for i, m := range slices.Backward(all) {
		if !slices.ContainsFunc(heads, func(h *member) bool { r := m.relateTo(h.owner); return r != foreign && r != twin }) {
			heads, choices = append(heads, &all[i]), append(choices, fmt.Sprintf("%s (%s)", p.locate(&m), m.owner))
		}
	}
	if len(heads) > 1 {
		return nil, fmt.Errorf("%s has backups of %d VMs with one name, so name the directory of a backup; the newest of each VM are %s",
			p.dir, len(heads), strings.Join(choices, ", and "))
	}
	return heads[0], nil
}

// checkLater looks at what was written after the newest complete backup, which may be nil.
func (p place) checkLater(newest *member) (unfinished []string, err error) {
	var since string
	if newest != nil {
		if since = filepath.Base(newest.dir); newest.dir == p.dir {
			since = newest.manifest.Time.Local().Format(seriesTime)
		}
		_, unread := p.readSingleBackups()
		if at := slices.IndexFunc(unread, func(u unreadImage) bool { return u.modified.After(newest.manifest.Time) }); at >= 0 {
			return nil, unread[at].err
		}
	}
	for _, series := range p.series {
		for _, dir := range slices.Backward(memberDirs(series)) {
			if filepath.Base(dir) < since {
				break
			}
			if err := checkHeaders(dir); err != nil {
				return nil, err
			}
			if isUnfinished(dir) {
				unfinished = append(unfinished, dir)
			}
		}
	}
	return unfinished, nil
}

// locate returns the path by which a user names one backup.
func (p place) locate(m *member) string {
	if m.dir == p.dir {
		return m.images[0]
	}
	return m.dir
}

// isUnfinished reports whether no image in the directory of a backup has got its name yet.
func isUnfinished(dir string) bool {
	files, _ := os.ReadDir(dir) // checkHeaders has reported what is wrong with it
	return !slices.ContainsFunc(files, func(f fs.DirEntry) bool { return imageNamed().MatchString(f.Name()) })
}
