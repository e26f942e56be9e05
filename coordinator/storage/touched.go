package storage

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"syscall"

	"golang.org/x/sys/unix"

	"colod/coordinator/platform"
	"colod/coordinator/statefile"
)

// imageFile tells one image file from others, and from itself after a write. Modified stays 0 for a block device, whose node says
// nothing about writes.
type imageFile struct {
	Device   uint64 `json:"device"`
	Inode    uint64 `json:"inode"`
	Born     int64  `json:"born_ns,omitempty"` // 0 where the file system does not say
	Modified int64  `json:"modified_ns"`
	// Length of a file, and whether the image is not blank. Both are noted while a VM has the image, and only after a sync.
	Length int64 `json:"length,omitempty"`
	Used   bool  `json:"used,omitempty"`
}

// imageFiles are the images of a VM: as it opened them or, once it has ended, as it left them. If they are not like that when the next
// VM is launched, somebody has replaced or written them, such as with an older copy. The bitmaps of the other node's QEMU know nothing
// of that, so only a comparison finds what differs.
type imageFiles struct {
	Files []imageFile `json:"files"`
	Ended bool        `json:"ended"`
}

const imageFilesKind = "colod-images-1"

func (k *Disks) imageFilesPath() string { return filepath.Join(k.layout.Dir, "files.json") }

// images looks at the files; one that is absent is none of those that were there.
func (k *Disks) images() []imageFile {
	files := make([]imageFile, len(k.layout.Disks))
	for i := range k.layout.Disks {
		info, err := os.Stat(k.layout.Disks[i].Path)
		if err != nil {
			continue
		}
		st, ok := info.Sys().(*syscall.Stat_t)
		if !ok {
			continue
		}
		files[i] = imageFile{Device: uint64(st.Dev), Inode: st.Ino} //nolint:unconvert // not 64 bits on every architecture
		if info.Mode().IsRegular() {
			files[i].Modified, files[i].Length = info.ModTime().UnixNano(), info.Size()
			files[i].Born = born(k.layout.Disks[i].Path)
		}
	}
	return files
}

// BeforeLaunch looks at the images before a VM is launched: one that receives a copy, or one that starts the guest from them, which an operator may
// have chosen. doubtful says that the guest to be copied was started from disks that may not be the newest.
func (k *Disks) BeforeLaunch(_ platform.Turn, incoming, doubtful, chosen bool) error {
	if !k.Replicates() {
		return nil
	}
	err := k.inspect(k.checkTrail(incoming, chosen))
	switch {
	case incoming && err == nil:
		if err := k.finishTakeover(); err != nil { // the copy repairs the images
			k.Log.Warn().Err(err).Msg("the former disks of this host are incomplete")
		}
		return k.keepFormer(doubtful)
	case !incoming && chosen:
		if err := k.choose(); err != nil {
			return err
		}
		return k.finishTakeover()
	case !incoming && err == nil && k.bootTrail.Load() == nil:
		return k.doubtImages()
	}
	return err
}

// inspect finds out, before a VM is launched, whether the images are as the last VM left them. If not, the ledger has it, because the
// next VM may end before anything is copied. doubted is the verdict of the trail, which also sees a write that has kept the mtime.
func (k *Disks) inspect(doubted bool) error {
	if doubted {
		return k.layout.Touched()
	}
	var last imageFiles
	if err := statefile.Read(k.imageFilesPath(), imageFilesKind, &last); err == nil && last.Ended && equalFiles(last.Files, k.images(), true) {
		return nil
	}
	return k.layout.Touched()
}

// Opened notes which files the VM has opened. Its launch may have made them.
func (k *Disks) Opened() {
	if k.Replicates() {
		k.saveFiles(imageFiles{Files: k.measure()})
	}
}

// Adopted notes the files of a VM that an earlier colod has launched, if that did not.
func (k *Disks) Adopted() {
	if k.Replicates() && k.noted() == nil {
		k.Opened()
	}
}

// noted are the images as they were noted last; nil if they were not.
func (k *Disks) noted() []imageFile { return k.readNote().Files }

// first is called before anything else of the guest is kept here. A colod of an earlier release has noted nothing of the images: they are taken
// as they are. It has left a directory for the guest's reports. Without that one, this node has not had the guest, whatever lies at the
// paths of its disks, and that is noted, too.
func (k *Disks) first() {
	if _, err := os.Stat(k.imageFilesPath()); !k.Replicates() || !errors.Is(err, fs.ErrNotExist) {
		return
	}
	if _, err := os.Stat(filepath.Join(k.StateDir, "reports", k.Pair.Name)); err == nil {
		k.Opened()
	} else {
		k.saveFiles(imageFiles{})
	}
}

// born is when a file was made, in ns since 1970; 0 if that is not known.
func born(path string) int64 {
	var x unix.Statx_t
	if unix.Statx(unix.AT_FDCWD, path, 0, unix.STATX_BTIME, &x) != nil || x.Mask&unix.STATX_BTIME == 0 {
		return 0
	}
	return x.Btime.Sec*1e9 + int64(x.Btime.Nsec)
}

// Left is called when a VM has ended. Files that have taken the place of those that it had open are not noted as its own.
func (k *Disks) Left() {
	if !k.Replicates() {
		return
	}
	k.gated.Store(false)
	k.activity.Swap(nil).Close()
	files := k.images()
	var begun imageFiles
	if err := statefile.Read(k.imageFilesPath(), imageFilesKind, &begun); err != nil || begun.Ended || !equalFiles(begun.Files, files, false) {
		return
	}
	for i := range files { // what the VM has added may not be on the disk
		files[i].Length, files[i].Used = begun.Files[i].Length, begun.Files[i].Used
	}
	k.saveFiles(imageFiles{Files: files, Ended: true})
	k.endTrail()
}

func (k *Disks) saveFiles(f imageFiles) {
	if err := statefile.Write(k.imageFilesPath(), imageFilesKind, f); err != nil {
		k.Log.Warn().Err(err).Msg("cannot record the state of the images: the next copy to this host begins with a comparison")
	}
}

func equalFiles(a, b []imageFile, unwritten bool) bool {
	if len(a) != len(b) {
		return false
	}
	for i := range a {
		if a[i].Inode == 0 || a[i].Device != b[i].Device || a[i].Inode != b[i].Inode || unwritten && a[i].Modified != b[i].Modified {
			return false
		}
	}
	return true
}
