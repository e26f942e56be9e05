package preflight

import (
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"syscall"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/internal/sys/diskspace"
	"colod/internal/util/usertext"
	"colod/qmp"
	"colod/qmp/disk"
)

// This file checks a VM's images on this host: whether they can be created, and whether they can
// have their configured sizes. A thin disk is one whose image could grow by more than its file
// system has free.

// image is what this host has of a disk. It is read without qemu-img, which the locks of a running
// VM would refuse.
type image struct {
	size   int64 // as the VM sees it; 0 if there is no image, or it cannot be read
	used   int64 // bytes that the image occupies in its file system
	device bool
}

func readImage(d config.Disk) (im image) {
	st, err := os.Stat(d.Path)
	if im.device = err == nil && st.Mode().Type() == fs.ModeDevice; err != nil || !im.device && !st.Mode().IsRegular() {
		return im
	}
	im.used = st.Sys().(*syscall.Stat_t).Blocks * 512
	f, err := os.Open(d.Path)
	if err != nil {
		return im
	}
	defer f.Close()
	var header [32]byte // qcow2 has its magic at 0, and the size at 24
	if d.Format == disk.Raw {
		im.size, _ = f.Seek(0, io.SeekEnd)
	} else if _, err := f.ReadAt(header[:], 0); err == nil && string(header[:4]) == "QFI\xfb" {
		im.size = max(int64(binary.BigEndian.Uint64(header[24:])), 0)
	}
	return im
}

// checkLimit returns why an image can never have the disk's size on this host, however much space
// is free.
func checkLimit(d config.Disk, im image) (what, cure string) {
	switch {
	case im.size >= int64(d.Size):
	case im.device && d.Format == disk.Raw && im.size > 0:
		return fmt.Sprintf("%s has %s", d.Path, config.Size(im.size)), fmt.Sprintf("first give it exactly %s on each host (LVM: lvextend)", d.Size)
	case !im.device && !diskspace.AllowsLength(d.Path, int64(d.Size)):
		return fmt.Sprintf("the file system of %s cannot hold a file of %s", d.Path, d.Size), "choose a smaller size"
	}
	return "", ""
}

// KeepSizes returns p with the present size of each image that cannot have its configured size, and
// the reasons. So a size that cannot be applied does not keep the VM from starting. An image that
// is too large counts only if the VM has run on this host, because the image may otherwise be
// another VM's.
func KeepSizes(p *config.Pair, hasRun bool) (*config.Pair, []Problem) {
	var all []Problem
	out := *p
	for i, d := range p.Disks {
		im := readImage(d)
		what, cure := checkLimit(d, im)
		if what != "" {
			cure += ", or take it back"
		} else if hasRun && im.size > int64(d.Size) {
			what, cure = d.Path+" is larger than configured", "give the disk that size"
		}
		hasUsableSize := im.size >= 1<<20 && im.size%512 == 0
		if what != "" && d.Kind == string(disk.Replicated) && hasUsableSize {
			out.Disks = slices.Clone(out.Disks)
			out.Disks[i].Size = config.Size(im.size)
			all = append(all, Problem{
				Key: fmt.Sprintf("disks[%d].size", i), What: fmt.Sprintf("the disk keeps %s, because %s", out.Disks[i].Size, what),
				Cure: fmt.Sprintf("%s: colod disk resize %s %s --disk %d", cure, p.Name, out.Disks[i].Size, i),
			})
		}
	}
	return &out, all
}

// checkDisks compares each new size with the image, not with the size that was configured before.
func (h Host) checkDisks(was, next *config.Pair) (all []Problem) {
	for i, d := range next.Disks {
		known := was != nil && i < len(was.Disks) && was.Disks[i].Path == d.Path
		if d.Kind != string(disk.Replicated) || known && was.Disks[i].Size == d.Size {
			continue
		}
		im, size, p := readImage(d), int64(d.Size), Problem{Key: fmt.Sprintf("disks[%d].size", i)}
		free, err := diskspace.Free(d.Path)
		isThin := !im.device && err == nil && size-im.used > free
		p.What, p.Cure = checkLimit(d, im)
		switch unwritable := checkImageDir(d.Path); {
		case p.What != "":
		case im.size > size:
			p.What = fmt.Sprintf("%s has %s, and a disk cannot be made smaller", d.Path, config.Size(im.size))
			p.Cure = fmt.Sprintf("choose %s or more", config.Size(im.size))
			// a secondary replaces a file that is not the VM's
			p.Warning = was == nil || known && was.Disks[i].Size < d.Size
		case was != nil && !known && im.size == 0 && !im.device && unwritable != nil:
			p.Key, p.What, p.Cure = fmt.Sprintf("disks[%d].path", i), unwritable.Error(), AdviseImageDir(filepath.Dir(d.Path))
		case isThin && known && im.size > 0 && im.size < size && !h.Thin:
			p.What = fmt.Sprintf("%s could grow by %s, and its file system has %s free", d.Path, usertext.FormatSize(uint64(size-im.used)), usertext.FormatSize(uint64(free)))
			p.Cure = fmt.Sprintf("an enlargement cannot be taken back, so choose a smaller size, or confirm it: colod disk resize %s %s --disk %d --thin", next.Name, d.Size, i)
		case isThin:
			p.What = fmt.Sprintf("the disk has %s, and the file system of %s has %s free", d.Size, filepath.Dir(d.Path), usertext.FormatSize(uint64(free)))
			p.Cure, p.Warning = "the VM is protected while its data fits, and is paused when no host has space", true
		default:
			continue
		}
		all = append(all, p)
	}
	return all
}

// AdviseImageDir says how colod's service gets the right to write in a directory.
func AdviseImageDir(dir string) string {
	return fmt.Sprintf("let colod's service write there: run chown -R colod: %s, add ReadWritePaths=%[1]s with systemctl edit colod, and restart colod", dir)
}

// CheckNew returns why the daemon could not make the images of a new VM, or put it on its bridges.
func CheckNew(p *config.Pair) []Problem {
	all := checkNewCards(new(config.Pair), p)
	for i, d := range p.Disks {
		if err := checkImageDir(d.Path); err != nil && d.Kind == string(disk.Replicated) {
			all = append(all, Problem{Key: fmt.Sprintf("disks[%d].path", i), What: err.Error(), Cure: AdviseImageDir(filepath.Dir(d.Path))})
		}
	}
	return all
}

// checkImageDir returns an error unless colod can write to the directory of the image at path, or
// can create that directory.
func checkImageDir(path string) error {
	dir := filepath.Dir(path)
	err := unix.Access(dir, unix.W_OK)
	if errors.Is(err, fs.ErrNotExist) {
		err = unix.Access(filepath.Dir(dir), unix.W_OK)
	}
	if err != nil {
		return fmt.Errorf("the new image belongs in %s: %w", dir, err)
	}
	return nil
}

// MeasureData returns about how many bytes a copy of each disk takes.
func MeasureData(p *config.Pair, stateDir string) []int64 {
	var all []int64
	for _, d := range p.Disks {
		im := readImage(d)
		if im.device || im.size == 0 {
			im.used = int64(d.Size)
		} else if d.Format == disk.QCOW2 {
			// The VM is running, so its backing files are allowed.
			below, _ := qmp.BackingList(filepath.Join(stateDir, "backing")).Allowed(d.Path, nil)
			for _, path := range below {
				if base := readImage(config.Disk{Path: path, Format: disk.Raw}); base.device {
					im.used += base.size
				} else {
					im.used += base.used
				}
			}
		}
		all = append(all, min(im.used, int64(d.Size)))
	}
	return all
}
