package restore

import (
	"errors"
	"fmt"
	"slices"

	"colod/cmd/internal/admin/backup"
	"colod/coordinator/config"
	"colod/internal/vmid"
	"colod/qmp/disk"
)

// This file matches the disks of a backup with those of an existing VM, which may have gained or
// lost disks since. A disk's place is its index in the VM's present list of disks.

// nowhere is the place of a backup's disk that the VM no longer has.
const nowhere = -2

// placeDisks returns the index in the VM for each disk of the backup, and notes the disks that were
// added or removed since. now is nil if the VM's host does not describe it. The disks of another
// VM's backup keep their indices, and the host refuses those that the VM lacks.
func (r *Job) placeDisks(now *config.Pair, foreign bool) (places []int, err error) {
	then := r.Backup.Owner.Config
	for _, d := range r.Backup.Disks {
		place := d.Disk
		if now != nil && then != nil && !foreign && d.Disk >= 0 && d.Disk < len(then.Disks) {
			if place = vmid.FindDisk(listPaths(then), d.Disk, listPaths(now)); place < 0 {
				place = nowhere
				r.note("disk %d of the backup is not restored, because the VM no longer has it", d.Disk)
			}
		}
		places = append(places, place)
	}
	if slices.Max(places) == nowhere {
		return nil, errors.New("the VM has none of the backup's disks: open its images with guestmount --ro")
	}
	if now == nil {
		return places, nil
	}
	for i, d := range now.Disks {
		switch {
		case d.Kind == string(disk.Shared) || slices.Contains(places, i):
		case len(places) == 1 && places[0] == -1: // the oldest backups are of a VM with one disk
			places[0] = i
		case r.Backup.Partial:
			return nil, fmt.Errorf("%s is one disk of a backup, and the VM has more: name the directory of the whole backup", r.Backup.Disks[0].Path)
		default:
			r.note("disk %d is not in the backup, and keeps its present content", i)
		}
	}
	return places, nil
}

func listPaths(p *config.Pair) (paths []string) {
	for _, d := range p.Disks {
		paths = append(paths, d.Path)
	}
	return paths
}

// selectDisks returns the backup as the VM gets it: with the disks that have a place, at that
// place.
func (r *Job) selectDisks(places []int) *backup.Backup {
	b := *r.Backup
	b.Disks = nil
	for i, d := range r.Backup.Disks {
		if moved := *d; places[i] != nowhere {
			moved.Disk = places[i]
			b.Disks = append(b.Disks, &moved)
		}
	}
	return &b
}
