package vmimport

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
	"syscall"

	"golang.org/x/sys/unix"

	"colod/internal/util/atomicfile"
	"colod/internal/util/usertext"
)

// This file copies one image with qemu-img. The copy has a name that ends in .part until it is
// complete and kept. In this file, part is that temporary path, and Image.part says where an
// archive holds the source (part.go).

// Copy writes a whole copy of the image as qcow2 to a new file. The image and its backing files are
// only read. progress is told the share that is done. What was begun is removed if it cannot be
// finished.
func Copy(ctx context.Context, img *Image, to string, progress func(share float64)) error {
	c, err := copyAs(ctx, "qcow2", img, to, progress)
	if err != nil {
		return err
	}
	defer c.file.Close()
	if err := c.keep(); err != nil {
		return errors.Join(err, c.drop())
	}
	return nil
}

// copied is a whole copy of an image. Until it is kept it has the name of an unfinished one, so
// that nobody takes it for the disk of a VM.
type copied struct {
	part, to string
	file     *os.File // locked: no other import removes it
}

// keep gives the copy its name.
func (c *copied) keep() error {
	if !holds(c.part, c.file) {
		return fmt.Errorf("somebody has replaced %s meanwhile", c.part)
	}
	if err := moveNew(c.part, c.to); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(c.to))
}

// drop removes the copy, whichever name it has.
func (c *copied) drop() error {
	var errs []error
	for _, path := range []string{c.part, c.to} {
		if holds(path, c.file) {
			errs = append(errs, os.Remove(path))
		}
	}
	_ = c.file.Close()
	return errors.Join(errs...)
}

// ExistsError is a copy that is not made because its file exists.
type ExistsError struct{ Path string }

func (e *ExistsError) Error() string {
	return e.Path + " exists already, and may be the disk of a VM: choose another name or directory"
}

func copyAs(ctx context.Context, format string, img *Image, to string, progress func(share float64)) (_ *copied, err error) {
	if _, err := os.Lstat(to); err == nil {
		return nil, &ExistsError{to}
	}
	if err := makeDir(filepath.Dir(to)); err != nil {
		return nil, err
	}
	if err := enough(ctx, img, filepath.Dir(to)); err != nil {
		return nil, err
	}
	c := &copied{part: to + unfinished, to: to}
	if c.file, err = claim(c.part); err != nil {
		return nil, err
	}
	defer func() {
		if err != nil {
			err = errors.Join(err, c.drop())
		}
	}()
	f := c.file
	options, name := img.named()
	args := append([]string{"convert", "-p", "-O", format}, append(options, name, Output)...)
	if err := workOn(ctx, f, img.unpacked(), img.reading(), progress, args...); err != nil {
		if ctx.Err() != nil {
			return nil, fmt.Errorf("copy %s: %w; nothing is left of the copy", img.Path, ctx.Err())
		}
		return nil, fmt.Errorf("copy %s: %w", img.Path, err)
	}
	if format == "qcow2" { // a disk may have a few sectors more than its image, see Fill
		if err := WorkOn(ctx, f, nil, nil, "resize", "-q", "-f", format, Output, strconv.FormatInt(img.Size, 10)); err != nil {
			return nil, fmt.Errorf("copy %s: %w", img.Path, err)
		}
	}
	if st, err := f.Stat(); err == nil && format == "raw" && img.Size > 0 && st.Size() > img.Size { // the source has more room than it needs
		if err := f.Truncate(img.Size); err != nil {
			return nil, fmt.Errorf("copy %s: %w", img.Path, err)
		}
	}
	if err := giveTo(f, filepath.Dir(to)); err != nil {
		return nil, err
	}
	if err := f.Sync(); err != nil { // qemu-img leaves that to the kernel, and people delete the original
		return nil, fmt.Errorf("copy %s: %w", img.Path, err)
	}
	return c, nil
}

func makeDir(dir string) error {
	if err := os.MkdirAll(dir, 0o755); err != nil {
		return fmt.Errorf("make the directory for the images: %w", err)
	}
	return nil
}

// moveNew renames a file, and never replaces another one.
func moveNew(from, to string) error {
	err := unix.Renameat2(unix.AT_FDCWD, from, unix.AT_FDCWD, to, unix.RENAME_NOREPLACE)
	switch {
	case errors.Is(err, unix.EEXIST):
		return &ExistsError{to}
	case errors.Is(err, unix.EINVAL), errors.Is(err, unix.ENOSYS): // such as NFS
		if _, err := os.Lstat(to); err == nil {
			return &ExistsError{to}
		}
		return os.Rename(from, to)
	case err != nil:
		return &os.LinkError{Op: "rename", Old: from, New: to, Err: err}
	}
	return nil
}

// holds is whether a name in the file system is that of the open file. The directory may belong to
// a user who is trusted less than this one.
func holds(path string, f *os.File) bool {
	is, err1 := os.Lstat(path)
	want, err2 := f.Stat()
	return err1 == nil && err2 == nil && os.SameFile(is, want)
}

// unfinished ends the name of a copy that is not to be used, or not yet.
const unfinished = ".part"

// claim makes the file of an unfinished copy, in place of that of an import that was killed. Nobody
// else copies to it until it is closed. No link is followed: the directory belongs to the user that
// VMs run as, and this one is root.
func claim(part string) (*os.File, error) {
	for range 10 { // a file may come or go in between
		f, err := os.OpenFile(part, os.O_RDWR|os.O_CREATE|os.O_EXCL, 0o600) // nobody else reads a VM's disk
		if err == nil {
			if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil || !holds(part, f) {
				f.Close()
				break
			}
			return f, nil
		}
		if !errors.Is(err, fs.ErrExist) {
			return nil, fmt.Errorf("write to %s: %w", filepath.Dir(part), errors.Unwrap(err))
		}
		if err := removeLeft(part); err != nil {
			return nil, err
		}
	}
	return nil, busy(part)
}

func busy(part string) error {
	return fmt.Errorf("%s is being written by another import: wait for it, or end it", strings.TrimSuffix(part, unfinished))
}

// left opens what an import that was killed has left of a copy, and locks it; nil: there is
// nothing.
func left(part string) (*os.File, error) {
	f, err := os.OpenFile(part, os.O_RDONLY|unix.O_NOFOLLOW|unix.O_NONBLOCK, 0)
	switch {
	case errors.Is(err, fs.ErrNotExist):
		return nil, nil
	case errors.Is(err, unix.ELOOP):
		return nil, fmt.Errorf("%s is a link, and no import makes one: find out who did, and remove the link", part)
	case err != nil:
		return nil, fmt.Errorf("an unfinished copy: %w", err)
	}
	if unix.Flock(int(f.Fd()), unix.LOCK_EX|unix.LOCK_NB) != nil {
		f.Close()
		return nil, busy(part)
	}
	return f, nil
}

func removeLeft(part string) error {
	f, err := left(part)
	if f == nil {
		return err
	}
	defer f.Close()
	if !holds(part, f) {
		return nil
	}
	if err := os.Remove(part); err != nil {
		return fmt.Errorf("remove an unfinished copy: %w", err)
	}
	return nil
}

// giveTo makes the owner of dir that of file, if the user may: the service that runs the VM is
// not root.
func giveTo(file *os.File, dir string) error {
	st, err := os.Stat(dir)
	if err != nil {
		return err
	}
	owner, ok := st.Sys().(*syscall.Stat_t)
	if !ok || os.Geteuid() != 0 {
		return nil
	}
	return file.Chown(int(owner.Uid), int(owner.Gid))
}

// enough asks how much room the copy needs, before it is begun.
func enough(ctx context.Context, img *Image, dir string) error {
	need, free, err := img.room(ctx, dir)
	if err != nil {
		return fmt.Errorf("measure %s: %w", img.Path, err)
	}
	return fits(need, free, "the copy of "+img.Path, dir)
}

func fits(need, free int64, what, dir string) error {
	if need <= free {
		return nil
	}
	return fmt.Errorf("%s has %s free, and %s needs %s: choose another directory (--to)", dir, usertext.FormatMiB(free), what, usertext.FormatMiB(need))
}

// Room is what a qcow2 copy of an image needs, which a VM may use, and what a directory's file
// system has free, in bytes. files are those of the image.
func Room(ctx context.Context, format, path, dir string, files ...string) (need, free int64, err error) {
	return (&Image{Path: path, Format: format, files: files}).room(ctx, dir)
}

func (i *Image) room(ctx context.Context, dir string) (need, free int64, err error) {
	if free, err = freeRoom(dir); err != nil {
		return 0, 0, err
	}
	if i.part != nil && i.part.packed && i.part.file == nil {
		return 2 * i.part.size, free, nil // as unpacked, and as the copy
	}
	options, name := i.named()
	out, err := run(ctx, i.unpacked(), i.reading(), append([]string{"measure", "--force-share", "--output=json", "-O", "qcow2"},
		append(options, name)...)...)
	if err != nil {
		return 0, 0, err
	}
	var size struct {
		Required int64 `json:"required"`
	}
	if err := json.Unmarshal(out, &size); err != nil {
		return 0, 0, fmt.Errorf("read the answer of qemu-img: %w", err)
	}
	return size.Required, free, nil
}
