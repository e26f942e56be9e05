package storage

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"time"

	"colod/coordinator/pair"
	"colod/qmp/disk"
)

// Worth is whether the images here are those with which the guest ran last. ran says that it has run before: a new guest may begin with
// any image.
func (k *Disks) Worth(ran bool) pair.Images {
	if !k.Replicates() {
		return pair.Images{}
	}
	if err := k.layout.Usable(); err != nil {
		return pair.Images{Lost: sentence(err), Useless: errors.Is(err, disk.ErrUnfinished) && !k.layout.KeepsFormer()}
	}
	if !ran {
		return pair.Images{}
	}
	note, now := k.readNoteOfFirstDisks(), k.images()
	var replaced pair.Images
	for i := range now {
		// A disk behind those that the guest has had is new, and may begin with any image.
		added := note.Files != nil && i >= len(note.Files)
		if added && now[i].Inode != 0 || !k.isStrange(note, i, now[i]) {
			continue
		}
		d := &k.layout.Disks[i]
		blank, err := d.Blank()
		switch {
		case errors.Is(err, fs.ErrNotExist):
			return pair.Images{Lost: d.Path + " does not exist", Useless: true}
		case err != nil:
			return pair.Images{Lost: sentence(err)}
		case blank:
			return pair.Images{Lost: d.Path + " is empty"}
		}
		replaced = pair.Images{Lost: d.Path + " is not the file that the VM used here last", Restored: true}
		if i < len(note.Files) && note.Files[i].is(now[i]) {
			replaced.Lost = cmp.Or(k.findSpoil(note, i, now[i]), replaced.Lost)
		}
	}
	return replaced
}

// strange are the replicated images of which nobody noted that a VM of this pair had them, or that are not there, or are
// spoiled. A block device counts as strange if nothing was noted at all: nothing tells it from another one.
func (k *Disks) strange() []bool {
	note, now := k.readNoteOfFirstDisks(), k.images()
	strange := make([]bool, len(now))
	for i := range now {
		strange[i] = k.isStrange(note, i, now[i])
	}
	return strange
}

func (k *Disks) isStrange(note imageFiles, i int, f imageFile) bool {
	if k.layout.Disks[i].Kind != disk.Replicated {
		return false
	}
	return f.Inode == 0 || i >= len(note.Files) || f.Modified != 0 && !note.Files[i].is(f) || k.findSpoil(note, i, f) != ""
}

// is reports whether it is the same file, perhaps written since. The number of its device may be another one after each start of the host.
func (f imageFile) is(now imageFile) bool {
	return f.Inode == now.Inode && (f.Born == 0 || now.Born == 0 || f.Born == now.Born)
}

// keepFormer sets images aside that would be lost by the copy for which a secondary is about to be launched, although they may be better
// than it, or nobody here knows them. doubtful says that the speaker's guest was started from disks that may not be the newest.
func (k *Disks) keepFormer(doubtful bool) error {
	return k.layout.SetAside(k.strange(), doubtful)
}

// Written says when the images here were last written, to be added to a sentence; "" if that cannot be told.
func (k *Disks) Written() string {
	if !k.Replicates() {
		return ""
	}
	var last int64
	for _, f := range k.images() {
		last = max(last, f.Modified)
	}
	if last == 0 {
		return ""
	}
	return "; they were last written on " + time.Unix(0, last).Format("2006-01-02 at 15:04:05")
}

// choose makes the images here usable, because an operator has decided for them.
func (k *Disks) choose() error {
	if err := k.layout.Choose(); err != nil {
		return fmt.Errorf("use the disks of this host as an operator has decided: %w", err)
	}
	return nil
}
