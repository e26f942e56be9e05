package images

import (
	"encoding/hex"
	"hash/crc32"
	"io"
	"os"
	"syscall"

	"golang.org/x/sys/unix"

	"colod/internal/util/atomicfile"
	"colod/qmp/disk"
)

// This file reads what identifies an image file, and what shows that the file was written. The
// records of the images (book.go) store both, so that colod notices an image that was exchanged or
// changed while no QEMU had it open. A block device has a seal instead of times: a checksum of its
// beginning.

// File identifies an image file, and shows whether it was written. Modified stays 0 for a block
// device, because the times of a device node say nothing about writes.
type File struct {
	Device   uint64 `json:"device"`
	Inode    uint64 `json:"inode"`
	Born     int64  `json:"born_ns,omitempty"` // 0 where the file system does not say
	Modified int64  `json:"modified_ns"`
	// Length is that of a regular file, and Used says that the image is not blank. Both are noted
	// while a QEMU has the image open, and only after a sync.
	Length int64 `json:"length,omitempty"`
	Used   bool  `json:"used,omitempty"`
}

// Is reports whether now is the same file as f, perhaps written since. It ignores the number of the
// device, which may change at each start of the host.
func (f File) Is(now File) bool {
	return f.Inode != 0 && f.Inode == now.Inode && (f.Born == 0 || now.Born == 0 || f.Born == now.Born)
}

// isDevice reports whether f is a block device, or anything else that is no regular file.
func (f File) isDevice() bool { return f.Inode != 0 && f.Modified == 0 }

// MayBe is like Is, but takes any two block devices for the same, because device nodes are made
// again at each boot.
func (f File) MayBe(now File) bool { return f.isDevice() && now.isDevice() || f.Is(now) }

// Stat returns the files of all disks. An image that is absent has the inode 0.
func Stat(l *disk.Layout) []File {
	files := make([]File, len(l.Disks))
	for i := range l.Disks {
		files[i] = statFile(l.Disks[i].Path)
	}
	return files
}

func statFile(path string) File {
	info, err := os.Stat(path)
	if err != nil {
		return File{}
	}
	st := info.Sys().(*syscall.Stat_t)
	f := File{Device: uint64(st.Dev), Inode: st.Ino}
	if !info.Mode().IsRegular() {
		return f
	}
	f.Modified, f.Length = max(info.ModTime().UnixNano(), 1), info.Size()
	var x unix.Statx_t
	_ = unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME, &x) // a failure leaves the mask empty
	f.Born = readBirth(&x)
	return f
}

func readBirth(x *unix.Statx_t) int64 {
	if x.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return x.Btime.Sec*1e9 + int64(x.Btime.Nsec)
}

// measureFiles is Stat, but syncs the replicated images, so that no power cut can make Length and
// Used untrue.
func measureFiles(l *disk.Layout) []File {
	files := Stat(l)
	for i := range files {
		d := &l.Disks[i]
		if d.Kind != disk.Replicated {
			continue
		}
		blank, err := d.Blank()
		if err == nil && atomicfile.SyncFiles(d.Path) == nil {
			files[i].Used = !blank
		} else {
			files[i].Length = 0
		}
	}
	return files
}

// sealSize covers a partition table, and the label of the file system in the first partition.
const sealSize = 2 << 20

// readSeal returns a checksum of the beginning of a device. After a read error, the checksum covers
// only what was read.
func readSeal(path string) string {
	sum := crc32.NewIEEE()
	if f, err := os.Open(path); err == nil {
		defer f.Close()
		_, _ = io.CopyN(sum, f, sealSize)
	}
	return hex.EncodeToString(sum.Sum(nil))
}
