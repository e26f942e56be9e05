package disk

import (
	"slices"

	"colod/qmp"
)

// This file finds the backing files of a VM's qcow2 images, from which QEMU reads what an image
// itself lacks. It also says which of them qemu-img may read in its sandbox (see qmp.BackingList).

// basedOn returns the backing files that the disk's image names. A raw disk has none, whatever its
// guest has written to its first sectors.
func (d *Disk) basedOn() []string {
	if d.Format != QCOW2 {
		return nil
	}
	return qmp.BasedOn([]string{d.Path}, nil)
}

// allowedBacking returns the backing files of a disk that may be read. The error names a file that
// may not.
func (l *Layout) allowedBacking(d *Disk) ([]string, error) {
	if d.Format != QCOW2 {
		return nil, nil
	}
	return l.Backing.Allowed(d.Path, l.Private)
}

// backingFiles returns what qemu-img may read besides files: the backing files of the VM's disks
// among them. Snapshots have none, and callers name the backing files of overlays.
func (l *Layout) backingFiles(files []string) (all []string) {
	for i := range l.Disks {
		if d := &l.Disks[i]; slices.Contains(files, d.Path) || slices.Contains(files, d.place()) {
			allowed, _ := l.allowedBacking(d) // qemu-img reports the file that it cannot open
			all = append(all, allowed...)
		}
	}
	return all
}
