package vmid

import (
	"path/filepath"
	"slices"

	"colod/internal/util/lazyre"
)

// addedName matches the image of a disk that colod disk add has made. Its name is random, and the
// same on all hosts.
var addedName = lazyre.New(`-disk[0-9]+-[a-z2-7]{6}\.qcow2$`)

// FindDisk finds a disk of a snapshot or a backup among a VM's present disks. then has the paths of
// the disks at that time, and now the present paths. It returns the index in now of the disk
// then[i], or -1 if the VM no longer has it. Names decide where they can, because indices change
// when a disk is removed. But other hosts may have other names for the same disks, and "" is an
// unknown name.
func FindDisk(then []string, i int, now []string) int {
	find := func(paths []string, path string) int {
		named := func(p string) bool { return p != "" && filepath.Base(p) == filepath.Base(path) }
		at := slices.IndexFunc(paths, named)
		if at >= 0 && slices.ContainsFunc(paths[at+1:], named) {
			return -1
		}
		return at
	}
	switch at := find(now, then[i]); {
	case at >= 0 && find(then, then[i]) == i:
		return at
	case i >= len(now), then[i] != "" && addedName().MatchString(now[i]), find(then, now[i]) >= 0 && find(now, now[i]) == i:
		return -1
	}
	return i
}
