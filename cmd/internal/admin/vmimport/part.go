package vmimport

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"syscall"

	"golang.org/x/sys/unix"

	"colod/internal/sys/sandbox"
	"colod/internal/util/usertext"
)

// This file lets qemu-img read an [Image] wherever it is: in its own file, within an archive, or in
// a temporary file into which it was unpacked.

// part is an image that is no file of its own: another one holds it, as an archive does.
type part struct {
	name         string   // as the archive calls it
	offset, size int64    // where qemu-img reads it within the file
	blank        bool     // a disk without content, of this size
	packed       bool     // it is unpacked before it is copied; size is what is known of its room before
	file         *os.File // what was unpacked
}

// Input stands in the arguments of qemu-img for a file that was unpacked. It has no name.
const Input = "/proc/self/fd/4"

// named is how qemu-img finds the image: options for its format, if it is known, and a name.
func (i *Image) named() (options []string, name string) {
	if whole := i.part == nil || i.part.file != nil; !whole || i.Format == "vpc" {
		text, _ := json.Marshal(i.node()) // strings and numbers always can be
		return nil, "json:" + string(text)
	}
	if i.Format != "" {
		options = []string{"-f", i.Format}
	}
	return options, i.path()
}

// path is what qemu-img calls the image's file.
func (i *Image) path() string {
	if i.unpacked() != nil {
		return Input
	}
	return i.Path
}

// node describes the image to QEMU's block layer.
func (i *Image) node() map[string]any {
	type node = map[string]any
	file := node{"driver": "file", "filename": i.path()}
	if st, err := os.Stat(i.Path); err == nil && st.Mode().Type() == fs.ModeDevice {
		file["driver"] = "host_device"
	}
	switch p := i.part; {
	case p != nil && p.blank:
		file = node{"driver": "null-co", "size": p.size, "read-zeroes": true}
	case p != nil && p.file == nil:
		size := (p.size + 511) &^ 511 // qemu-img wants whole sectors, and archives have them
		file = node{"driver": "raw", "offset": p.offset, "size": size, "file": file}
	}
	image := node{"file": file}
	if i.Format != "" {
		image["driver"] = i.Format
	}
	if i.Format == "vpc" { // else qemu-img cuts off what does not fit the geometry of an old hard disk
		image["force_size_calc"] = "current_size"
	}
	return image
}

// reading is what qemu-img may read for the image.
func (i *Image) reading() sandbox.Spec {
	if i.unpacked() != nil {
		return sandbox.Spec{Read: []string{i.Path, Input}}
	}
	if i.part != nil {
		return sandbox.Spec{Read: []string{i.Path}}
	}
	return reading(append(i.files, i.Path))
}

func (i *Image) unpacked() *os.File {
	if i.part == nil {
		return nil
	}
	return i.part.file
}

// content returns the bytes of the image's file. The caller calls done after their use.
func (i *Image) content() (r *io.SectionReader, done func(), err error) {
	if f := i.unpacked(); f != nil {
		st, err := f.Stat()
		if err != nil {
			return nil, nil, err
		}
		return io.NewSectionReader(f, 0, st.Size()), func() {}, nil
	}
	f, err := os.Open(i.Path)
	if err != nil {
		return nil, nil, err
	}
	size, err := f.Seek(0, io.SeekEnd)
	if err != nil {
		return nil, nil, errors.Join(err, f.Close())
	}
	r = io.NewSectionReader(f, 0, size)
	if i.part != nil {
		r = io.NewSectionReader(f, i.part.offset, i.part.size)
	}
	return r, func() { f.Close() }, nil
}

// unnamed makes a file that disappears with its last user, also if that one is killed.
func unnamed(dir string) (*os.File, error) {
	fd, err := unix.Open(dir, unix.O_TMPFILE|unix.O_RDWR|unix.O_CLOEXEC, 0o600)
	if err == nil {
		return os.NewFile(uintptr(fd), filepath.Join(dir, "unpacked disk")), nil
	}
	if !errors.Is(err, unix.EOPNOTSUPP) && !errors.Is(err, unix.EISDIR) { // as on NFS
		return nil, &os.PathError{Op: "write to", Path: dir, Err: err}
	}
	f, err := os.CreateTemp(dir, ".unpacked-*")
	if err != nil {
		return nil, err
	}
	return f, os.Remove(f.Name())
}

// spare is what unpacking leaves free: a VM whose image cannot grow is paused.
const spare = 1 << 30

// filler writes what is unpacked to a file without a name, and stops before its file system is
// full.
type filler struct {
	ctx   context.Context
	file  *os.File
	at    int64 // of Write
	since int64 // bytes since the last look at the room
}

func (w *filler) WriteAt(data []byte, at int64) (int, error) {
	if err := w.ctx.Err(); err != nil {
		return 0, err
	}
	if w.since -= int64(len(data)); w.since < 0 {
		free, err := freeRoom(filepath.Dir(w.file.Name()))
		if err != nil {
			return 0, err
		}
		if free < spare {
			return 0, fmt.Errorf("%s has only %s left, and the disk needs more: choose another directory (--to)",
				filepath.Dir(w.file.Name()), usertext.FormatMiB(free))
		}
		w.since = 64 << 20
	}
	return w.file.WriteAt(data, at)
}

func (w *filler) Write(data []byte) (int, error) {
	if bytes.Count(data, []byte{0}) == len(data) { // a hole
		w.at += int64(len(data))
		return len(data), w.ctx.Err()
	}
	n, err := w.WriteAt(data, w.at)
	w.at += int64(n)
	return n, err
}

// freeRoom is what a directory's file system has free, or that of the nearest directory above which
// is there.
func freeRoom(dir string) (int64, error) {
	var st syscall.Statfs_t
	err := syscall.Statfs(dir, &st)
	for errors.Is(err, syscall.ENOENT) && strings.Contains(dir[1:], "/") {
		dir = filepath.Dir(dir)
		err = syscall.Statfs(dir, &st)
	}
	return int64(st.Bavail) * st.Bsize, err
}

// watched tells how much of a file has been read.
type watched struct {
	io.Reader
	done int64
	tell func(done int64)
}

func (w *watched) Read(b []byte) (int, error) {
	n, err := w.Reader.Read(b)
	w.done += int64(n)
	w.tell(w.done)
	return n, err
}
