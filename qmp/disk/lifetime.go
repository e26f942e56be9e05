package disk

import (
	"context"
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"colod/internal/util/realpath"
)

// This file makes a VM's images, and deletes them with the VM. Disk.place (saved.go) is the image
// file itself, if the disk's path is a link. A former image is an earlier image of this host that
// was kept while another host's image was copied in its place. Disk.aside (aside.go) is its path.

// MakeImage makes the empty image of disk i, unless there is one.
func (l *Layout) MakeImage(ctx context.Context, i int) error {
	if _, err := os.Lstat(l.Disks[i].Path); !errors.Is(err, fs.ErrNotExist) {
		return err
	}
	return l.make(ctx, &l.Disks[i])
}

// DeleteImages deletes the replicated images with their snapshots and former images (PATH.former,
// not PATH.undamaged), and returns what it has deleted. It also clears l.Dir, which holds the
// overlays and this host's records on the images, but does not list those files in the result.
// Block devices and the files of keep stay, also among the snapshots. It deletes nothing while a
// QEMU has one of the images open.
func (l *Layout) DeleteImages(keep []string) (deleted []string, err error) {
	kept := findKept(keep)
	var paths []string
	for _, i := range l.replicated() {
		d := &l.Disks[i]
		st, err := os.Stat(d.Path)
		if err == nil && !st.Mode().IsRegular() {
			continue
		}
		paths = append(paths, d.aside(), d.place()+".snapshots")
		if kept.has(d.Path) || kept.has(d.place()) {
			continue
		}
		if err == nil {
			if err := d.checkLocks(); err != nil {
				return nil, err
			}
		}
		paths = append(paths, d.place(), d.Path)
	}
	for _, path := range paths {
		gone, err := kept.removeOthers(path)
		if deleted = append(deleted, gone...); err != nil {
			return deleted, err
		}
	}
	_, err = kept.removeOthers(l.Dir)
	return deleted, err
}

// keptFiles are files that stay, and the links that lead to them.
type keptFiles []fs.FileInfo

func findKept(paths []string) (all keptFiles) {
	for _, path := range paths {
		real, links := realpath.Trace(path)
		for _, file := range append(links, real) {
			if st, err := os.Lstat(file); err == nil {
				all = append(all, st)
			}
		}
	}
	return all
}

func (k keptFiles) has(path string) bool {
	st, err := os.Lstat(path)
	return err == nil && slices.ContainsFunc(k, func(kept fs.FileInfo) bool { return os.SameFile(st, kept) })
}

// removeOthers removes a file or a directory, apart from what is kept. A directory that is gone
// stands in the result for its files.
func (k keptFiles) removeOthers(path string) (removed []string, err error) {
	st, err := os.Lstat(path)
	if errors.Is(err, fs.ErrNotExist) || k.has(path) {
		return nil, nil
	}
	if err == nil && st.IsDir() {
		files, err := os.ReadDir(path)
		for i := 0; i < len(files) && err == nil; i++ {
			var gone []string
			gone, err = k.removeOthers(filepath.Join(path, files[i].Name()))
			removed = append(removed, gone...)
		}
		if left, _ := os.ReadDir(path); err != nil || len(left) > 0 {
			return removed, err
		}
	}
	if err := os.Remove(path); err != nil {
		return removed, err
	}
	return []string{path}, nil
}
