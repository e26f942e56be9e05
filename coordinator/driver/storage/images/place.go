package images

import (
	"fmt"
	"path/filepath"

	"colod/internal/sys/qemutool"
	"colod/internal/util/realpath"
	"colod/qmp/disk"
)

// A path may stop leading to its image: a mount is missing, or covers the file that QEMU has open.
// This file detects both cases. It uses the Book's record of each image (book.go), which has the
// file's identity and its mount point from when a QEMU last opened it.

// findMount returns the top directory of the file system that holds a file, or would hold it.
func findMount(path string) string {
	dir := filepath.Dir(realpath.Resolve(path))
	for ; dir != filepath.Dir(dir); dir = filepath.Dir(dir) {
		if here := statFile(dir); here.Inode != 0 && here.Device != statFile(filepath.Dir(dir)).Device {
			break
		}
	}
	return dir
}

// CheckMounts refuses a copy that would make a new image in the empty mount point of the present
// image's file system. For any other image that has vanished, it makes an event.
func (b *Book) CheckMounts() error {
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, f := range b.examine() {
		r, d := f.record, f.disk
		// Only a missing image file counts here, whose record (book.go) has the same path.
		if f.doubt != doubtMissing || r.isDevice() || r.Path != d.Path {
			continue
		}
		// leadsThere is false if the path was a link that has been removed.
		leadsThere := realpath.IsWithin(realpath.Resolve(d.Path), r.Mount)
		// The path now lies on a file system above the recorded mount point, so that mount is
		// missing.
		if now := findMount(d.Path); leadsThere && now != r.Mount && realpath.IsWithin(r.Mount, now) {
			return fmt.Errorf("%s does not exist, because nothing is mounted on %s: mount it. To do without that file system, run qemu-img create -f %s %[1]s %[4]d",
				d.Path, r.Mount, d.Format, d.Size)
		}
		if b.vanished != r.File {
			b.vanished = r.File
			b.Say(fmt.Sprintf("the image %s has vanished from host %s, so a new one is made", d.Path, b.Host))
		}
	}
	return nil
}

// isHeld reports whether a QEMU may have the file at a disk's path open. QEMU locks each image that
// it opens.
func isHeld(d *disk.Disk) bool {
	locked, err := qemutool.IsLocked(d.Path)
	return locked || err != nil && statFile(d.Path).Inode != 0
}

// FindDisplaced returns a path that does not lead to the image which QEMU has open, or "".
func (b *Book) FindDisplaced() string {
	files := Stat(b.Layout) // storage that hangs must not keep the lock
	b.mu.Lock()
	defer b.mu.Unlock()
	for i, r := range b.note.Files[:min(len(files), len(b.note.Files))] {
		if d := &b.Layout.Disks[i]; b.inUse && d.Kind == disk.Replicated && !r.MayBe(files[i]) {
			return d.Path
		}
	}
	return ""
}
