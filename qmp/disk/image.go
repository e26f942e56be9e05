package disk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strconv"
	"strings"

	"golang.org/x/sys/unix"

	"colod/internal/sys/diskspace"
	"colod/internal/sys/qemutool"
	"colod/internal/util/atomicfile"
)

// This file checks a VM's images before QEMU is launched. It enlarges an image that is too small,
// and makes a secondary's missing images. Disk.place (saved.go) is an image's path with its links
// resolved.

// info is the part of the output of qemu-img info that is used here.
type info struct {
	Virtual int64  `json:"virtual-size"`
	Actual  int64  `json:"actual-size"`
	Format  string `json:"format"`
	Backing string `json:"full-backing-filename"`
}

// minOverlaySpace is what the file system of the overlays must have free: they hold what both
// copies write between two checkpoints.
const minOverlaySpace = 256 << 20

// Check looks at every image as QEMU will use it, and finds out which are block devices. incoming
// is the check of a secondary's host, whose replicated images are made if they are absent and
// enlarged if they are too small. Every error wraps [ErrImage] and names the cure; all are returned
// at once.
func (l *Layout) Check(ctx context.Context, incoming bool) error {
	var errs []error
	for i := range l.Disks {
		d := &l.Disks[i]
		if err := l.check(ctx, d, incoming && d.Kind == Replicated); err != nil {
			errs = append(errs, fmt.Errorf("disk %d: %w: %w", i, ErrImage, err))
		}
	}
	if incoming && l.Replicates() {
		if err := l.checkOverlays(); err != nil {
			errs = append(errs, fmt.Errorf("%w: %w", ErrImage, err))
		}
	}
	return errors.Join(errs...)
}

func (l *Layout) check(ctx context.Context, d *Disk, target bool) error {
	st, err := os.Stat(d.Path)
	switch {
	case errors.Is(err, fs.ErrNotExist) && target:
		if err := l.make(ctx, d); err != nil {
			return err
		}
		if st, err = os.Stat(d.Path); err != nil {
			return err
		}
	case errors.Is(err, fs.ErrNotExist):
		return fmt.Errorf("%s does not exist: make it (qemu-img create -f %s %s %d) or correct the path", d.Path, d.Format, d.Path, d.Size)
	case err != nil:
		return err
	}
	switch {
	case st.Mode().Type() == fs.ModeDevice:
		d.Device = true
	case !st.Mode().IsRegular():
		return fmt.Errorf("%s is neither a file nor a block device", d.Path)
	}
	want := uint32(unix.R_OK | unix.W_OK)
	if d.Kind == Shared {
		want = unix.R_OK
	}
	if err := unix.Access(d.Path, want); err != nil {
		return fmt.Errorf("%s: %w: colod and QEMU need to read and write it: correct its owner or mode", d.Path, err)
	}
	if d.Kind == Replicated && !d.Device {
		if err := d.checkLocks(); err != nil {
			return err
		}
	}
	if _, err := l.allowedBacking(d); err != nil {
		return err
	}
	// qemu-img takes the image's lock here, because a lock of another process would make the launch
	// fail.
	out, err := l.img(ctx, []string{d.Path}, "info", "--output=json", "-f", d.Format, d.Path)
	if err != nil {
		return d.explain(err)
	}
	var in info
	if err := json.Unmarshal(out, &in); err != nil {
		return fmt.Errorf("read qemu-img's words about %s: %w", d.Path, err)
	}
	if d.Kind == Replicated && (!d.Device || d.Format != Raw) && in.Virtual < d.Size {
		switch err := l.resize(ctx, d); {
		case err == nil:
			in.Virtual = d.Size
		case target:
			return fmt.Errorf("enlarge %s to the size in the configuration: %w", d.Path, err)
		default:
			d.Size = in.Virtual // the VM starts anyway, and Enlarge reports why the disk does not grow
		}
	}
	switch {
	case in.Virtual != d.Size:
		return d.otherSize(in.Virtual)
	case in.Backing != "":
		// The other host's image gets what both files hold.
		if err := unix.Access(in.Backing, unix.R_OK); err != nil && filepath.IsAbs(in.Backing) {
			return fmt.Errorf("%s needs its backing file %s: %w: bring it back, or let colod and QEMU read it", d.Path, in.Backing, err)
		}
	}
	if target && !d.Device {
		return d.checkSpace(in)
	}
	return nil
}

// resize enlarges the image of a disk that no QEMU has open.
func (l *Layout) resize(ctx context.Context, d *Disk) error {
	if !d.Device {
		if err := d.checkLength(); err != nil {
			return err
		}
	}
	_, err := l.img(ctx, []string{d.Path}, "resize", "-q", "-f", d.Format, d.Path, strconv.FormatInt(d.Size, 10))
	return err
}

// otherSize is the error of an image that has another size than the configuration says.
func (d *Disk) otherSize(has int64) error {
	cure := fmt.Sprintf("set the disk's size to %d on all hosts; the image would lose data if it were made smaller", has)
	switch {
	case has > d.Size:
	case d.Kind == Shared:
		cure = fmt.Sprintf("correct size on all hosts, or enlarge the image (qemu-img resize -f %s %s %d)", d.Format, d.Path, d.Size)
	default:
		cure = "correct size on all hosts, or enlarge the device on all hosts (of LVM: lvextend)"
	}
	return fmt.Errorf("%s has %d bytes, the configuration says %d: %s", d.Path, has, d.Size, cure)
}

// checkLocks refuses an image that another QEMU has open. Reading a raw image, as qemu-img does,
// does not meet its locks.
func (d *Disk) checkLocks() error {
	locked, err := qemutool.IsLocked(d.Path)
	if locked {
		return d.explain(errors.New("another QEMU has locked it"))
	}
	return err
}

// explain makes qemu-img's commonest complaints readable.
func (d *Disk) explain(err error) error {
	s := err.Error()
	switch {
	case strings.Contains(s, "lock"):
		return fmt.Errorf("%s is in use by another process (see lslocks or fuser -v %s): end it, or give the VM another image: %w", d.Path, d.Path, err)
	case strings.Contains(s, "not in qcow2 format"):
		return fmt.Errorf("%s is no qcow2 image: set format: raw, or convert it (qemu-img convert -O qcow2): %w", d.Path, err)
	}
	return fmt.Errorf("%s: %w", d.Path, err)
}

// make makes the image of a secondary.
func (l *Layout) make(ctx context.Context, d *Disk) error {
	if st, err := os.Stat(filepath.Dir(d.place())); err != nil || !st.IsDir() {
		return fmt.Errorf("%s does not exist, nor does its directory: make the directory; colod makes the image", d.Path)
	}
	// The image gets another name first, because half an image would be refused at each later
	// start.
	path := d.place()
	err := l.create(ctx, part(path), d.Size, "-f", d.Format)
	if err == nil {
		err = atomicfile.SyncFiles(part(path))
	}
	if err == nil {
		err = atomicfile.Rename(part(path), path)
	}
	if err != nil {
		return fmt.Errorf("make %s: %w", d.Path, err)
	}
	return nil
}

// checkLength refuses a size that the image could never be filled to. qemu-img would give that size
// to a qcow2 image, for good.
func (d *Disk) checkLength() error {
	if !diskspace.AllowsLength(d.Path, d.Size) {
		return fmt.Errorf("the file system of %s cannot hold a file of %d bytes: choose a smaller size", d.Path, d.Size)
	}
	return nil
}

// minImageSpace is what the file system of a secondary's image must have free. A thin disk may be
// larger than its file system, and only the primary knows how much data it has.
const minImageSpace = 64 << 20

// checkSpace refuses an image whose first new writes would fail.
func (d *Disk) checkSpace(in info) error {
	free, err := freeSpace(filepath.Dir(d.place()))
	if err != nil {
		return err
	}
	if need := min(d.Size-in.Actual, minImageSpace); free < need {
		return fmt.Errorf("%s may need %d bytes more, its file system has %d free: make room, or use a bigger one", d.Path, need, free)
	}
	return nil
}

// estimateCopy returns the room for another copy of the disk: its size, or about what its image has
// now if the disk is thin, so that even this image could never be filled.
func (d *Disk) estimateCopy() int64 {
	used, _, err := allocated(d.Path)
	if free, unknown := freeSpace(filepath.Dir(d.place())); err == nil && unknown == nil && d.Size-used > free {
		return min(d.Size, used+minImageSpace)
	}
	return d.Size
}

func (l *Layout) checkOverlays() error {
	if err := atomicfile.MkdirAll(l.Dir, 0o700); err != nil {
		return fmt.Errorf("make directory of overlays: %w", err)
	}
	free, err := freeSpace(l.Dir)
	if err != nil {
		return err
	}
	var need int64
	for _, i := range l.replicated() {
		need += min(l.Disks[i].Size, minOverlaySpace)
	}
	if free < need {
		return fmt.Errorf("overlays in %s need %d bytes, its file system has %d free: make room there, or move state_dir", l.Dir, need, free)
	}
	return nil
}

// freeSpace is what an unprivileged process could still write on the file system of path, in bytes.
func freeSpace(path string) (int64, error) {
	var st unix.Statfs_t
	if err := unix.Statfs(path, &st); err != nil {
		return 0, fmt.Errorf("look for free space at %s: %w", path, err)
	}
	return int64(st.Bavail) * st.Bsize, nil //nolint:unconvert // types differ between architectures
}
