package storage

import (
	"fmt"
	"time"

	"colod/coordinator/pair"
)

// This file reports whether the VM may be started from this host's images, which is called their
// worth. k.Book compares each image file with colod's record of it (package images). k.layout keeps
// the note that the images are outdated or an unfinished copy (package disk).

// Worth returns the objections to starting the VM from the images here, for the pair machine. There
// are none if these are the images with which the VM ran last. ran says that the VM has run before:
// a new VM may begin with any image.
func (k *Disks) Worth(ran bool) pair.Images {
	if !k.Replicates() {
		return pair.Images{}
	}
	return pair.Images(k.Book.Examine(ran))
}

// Written returns a clause for a message, which says when the images here were last written. It
// returns "" if that is not known.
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
