package storage

import (
	"fmt"
	"slices"

	"colod/coordinator/host/vmfiles"
	"colod/internal/util/realpath"
	"colod/qmp/disk"
)

// A VM may depend on another VM's image or snapshot, for example as its backing file. This file
// keeps such images from being deleted or replaced. A disk.Saved describes a snapshot. Package
// vmfiles knows which files each VM of this host uses.

// findNeeded returns the snapshot without the images that a VM depends on. first describes the
// first such image, and is nil if there is none.
func (k *Disks) findNeeded(s disk.Saved) (rest disk.Saved, first, err error) {
	files, err := vmfiles.Load(k.StateDir, k.VMConfig.Name)
	s.Disks = slices.DeleteFunc(slices.Clone(s.Disks), func(d disk.SavedDisk) bool {
		paths, missing := k.layout.SavedFiles(&disk.Saved{Name: s.Name, Disks: []disk.SavedDisk{d}})
		if missing != nil {
			return false
		}
		why := files.Explain(paths[0])
		if why != "" && first == nil {
			first = fmt.Errorf("%s must stay, because %s: give that VM a copy of its own first (colod snapshot clone)", paths[0], why)
		}
		return why != ""
	})
	return s, first, err
}

// refuseNeeded fails if a VM depends on a file that has the name of one of a snapshot's images.
func (k *Disks) refuseNeeded(s disk.Saved) error {
	_, refusal, err := k.findNeeded(s)
	if err != nil {
		return err
	}
	return refusal
}

// deleteUnneeded deletes a snapshot that the other host has deleted. Nobody can be asked here, so
// an image that a VM depends on stays as a plain file.
func (k *Disks) deleteUnneeded(id string) error {
	all, err := k.layout.Saved()
	at := slices.IndexFunc(all, func(s disk.Saved) bool { return s.ID == id })
	if at < 0 {
		return err
	}
	rest, first, err := k.findNeeded(all[at])
	if err != nil {
		return err
	}
	if first != nil {
		k.Say(fmt.Sprintf("snapshot %s was deleted, but on host %s %v", rest.Name, k.Host, first))
	}
	return k.layout.Delete(rest)
}

// refuseReplacing fails if another VM depends on the content of this VM's images.
func (k *Disks) refuseReplacing() error {
	files, err := vmfiles.Load(k.StateDir, k.VMConfig.Name)
	for _, d := range k.layout.Disks {
		if why := files.Explain(realpath.Resolve(d.Path)); why != "" && d.Kind == disk.Replicated {
			return fmt.Errorf("%s cannot be replaced, because %s: give that VM a copy of its own first (qemu-img convert)", d.Path, why)
		}
	}
	return err
}
