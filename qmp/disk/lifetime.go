package disk

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"slices"
)

// MakeImage makes the empty image of disk i, unless there is one.
func (l *Layout) MakeImage(ctx context.Context, i int) error {
	if _, err := os.Lstat(l.Disks[i].Path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return l.make(ctx, &l.Disks[i])
}

// DeleteImages deletes the replicated images with their snapshots and former images, and returns
// what it has deleted. Block devices and the files of keep stay. It deletes nothing while a QEMU has
// one of the images.
func (l *Layout) DeleteImages(keep []string) (deleted []string, err error) {
	var paths []string
	for _, i := range l.replicated() {
		d := &l.Disks[i]
		st, err := os.Stat(d.Path)
		isKept := func(path string) bool {
			other, bad := os.Stat(path)
			return path == d.Path || err == nil && bad == nil && os.SameFile(st, other)
		}
		if slices.ContainsFunc(keep, isKept) || err == nil && !st.Mode().IsRegular() {
			continue
		}
		if err == nil {
			if err := d.checkLocks(); err != nil {
				return nil, err
			}
		}
		paths = append(paths, d.aside(), d.place()+".snapshots", d.place(), d.Path)
	}
	for _, path := range paths {
		if _, err := os.Lstat(path); errors.Is(err, fs.ErrNotExist) {
			continue
		}
		if err := os.RemoveAll(path); err != nil {
			return deleted, err
		}
		deleted = append(deleted, path)
	}
	return deleted, os.RemoveAll(l.Dir)
}
