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

// File tells one image file from others, and from itself after a write. Modified stays 0 for a
// block device, whose node says nothing about writes.
type File struct {
	Device   uint64 `json:"device"`
	Inode    uint64 `json:"inode"`
	Born     int64  `json:"born_ns,omitempty"` // 0 where the file system does not say
	Modified int64  `json:"modified_ns"`
	// Length of a file, and whether the image is not blank. Both are noted while a VM has the image, and only after a sync.
	Length int64 `json:"length,omitempty"`
	Used   bool  `json:"used,omitempty"`
}

// Is reports whether it is the same file, perhaps written since. The number of its device may be
// another one after each start of the host.
func (f File) Is(now File) bool {
	return f.Inode != 0 && f.Inode == now.Inode && (f.Born == 0 || now.Born == 0 || f.Born == now.Born)
}

func (f File) isDevice() bool { return f.Inode != 0 && f.Modified == 0 }

// MayBe is Is, but takes any two block devices for the same: their nodes are made at each boot.
func (f File) MayBe(now File) bool { return f.isDevice() && now.isDevice() || f.Is(now) }

// Stat looks at the images of all disks. One that is absent has the inode 0.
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

// measureFiles returns the images with what no power cut can take from them any more.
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

// readSeal returns a checksum of the beginning of a device. One that cannot be read has the checksum of less.
func readSeal(path string) string {
	sum := crc32.NewIEEE()
	if f, err := os.Open(path); err == nil {
		defer f.Close()
		_, _ = io.CopyN(sum, f, sealSize)
	}
	return hex.EncodeToString(sum.Sum(nil))
}
