package disk

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"golang.org/x/sys/unix"

	"colod/internal/util/atomicfile"
	"colod/internal/util/sparse"
)

// This file keeps a host's former images, under another name, while another host's images are
// copied in their place. An operator can then still choose the former images.
//
// A former image is renamed to PATH.former, where PATH is the image file with its links resolved
// (Disk.place). One that must stay for good gets a name with .undamaged (keptName). The ledger
// (ledger.go) is this host's file on the state of its images, and records how far the exchange is.

// aside is where the former image is kept while another host's is copied to the disk's path.
func (d *Disk) aside() string { return d.place() + ".former" }

// Blank reports whether no VM has used the image, as when qemu-img create has made it. Of a raw
// image only the beginning is read, where an operating system keeps partition tables, and the
// labels of file systems.
func (d *Disk) Blank() (bool, error) {
	f, err := os.Open(d.Path)
	if err != nil {
		return false, err
	}
	defer f.Close()
	if d.Format == QCOW2 {
		return blankQCOW2(f)
	}
	return empty(f, 0, 64<<10+4096)
}

// IsEmpty reports whether the image is absent, or known to hold no data. A block device is empty if
// it is [Disk.Blank], because that is how a person clears a device.
func (d *Disk) IsEmpty() bool {
	if blank, err := d.Blank(); err != nil || !blank {
		return errors.Is(err, fs.ErrNotExist)
	}
	f, err := os.Open(d.Path)
	if err != nil {
		return false
	}
	defer f.Close()
	st, err := f.Stat()
	switch {
	case err != nil:
		return false
	case !st.Mode().IsRegular():
		return true
	case d.Format == QCOW2: // bytes 60 to 63 count its internal snapshots
		none, _ := empty(f, 60, 4)
		return none
	}
	return sparse.IsZero(f)
}

// blankQCOW2 reports whether no cluster of the VM's data is allocated: the entries of the first
// table are all 0 (QEMU docs/interop/qcow2.txt: bytes 36 to 39 are its size in entries of 8 bytes,
// 40 to 47 its offset).
func blankQCOW2(f *os.File) (bool, error) {
	var h [48]byte
	if _, err := f.ReadAt(h[:], 0); err != nil && !errors.Is(err, io.EOF) {
		return false, err
	} else if err != nil || string(h[:4]) != qcow2Magic {
		return false, nil // whatever it is, it is not blank
	}
	return empty(f, int64(binary.BigEndian.Uint64(h[40:])), 8*int64(binary.BigEndian.Uint32(h[36:])))
}

func empty(f io.ReaderAt, off, n int64) (bool, error) {
	b := make([]byte, 64<<10)
	for n > 0 {
		k, err := f.ReadAt(b[:min(n, int64(len(b)))], off)
		for _, x := range b[:k] {
			if x != 0 {
				return false, nil
			}
		}
		if n, off = n-int64(k), off+int64(k); err != nil {
			return errors.Is(err, io.EOF), nil
		}
	}
	return true, nil
}

// SetAside keeps this host's images until the copy that replaces them is complete, if one of them
// may hold something that exists nowhere else. It keeps all images or none. strange marks the
// images that this host does not know, and doubtful says that all images may be better than the
// copy. Former images that are kept already stay.
func (l *Layout) SetAside(strange []bool, doubtful bool) error {
	moves, whole, err := l.toSetAside(strange, doubtful)
	if err != nil || len(moves) == 0 {
		return err
	}
	return moveAside(l, moves, whole, strange)
}

// SetAsideOne is [Layout.SetAside] for the image of one disk, if not all can be kept.
func SetAsideOne(l *Layout, i int) error {
	if d := &l.Disks[i]; !d.isFile() {
		return d.refuseDevice(i)
	}
	return moveAside(l, []int{i}, false, nil)
}

func (d *Disk) isFile() bool {
	st, err := os.Stat(d.Path)
	return err == nil && st.Mode().IsRegular()
}

func (d *Disk) refuseDevice(i int) error {
	return fmt.Errorf("disk %d: %w: %s: %w: if nobody needs it, clear it (blkdiscard -z -l 1M %s)", i, ErrImage, d.Path, ErrCannotKeep, d.Path)
}

func moveAside(l *Layout, moves []int, whole bool, strange []bool) error {
	need := map[uint64]int64{} // by file system
	for _, i := range moves {
		if err := l.Disks[i].checkLocks(); err != nil {
			return err
		}
		need[l.Disks[i].fileSystem()] += l.Disks[i].estimateCopy()
	}
	for _, i := range moves {
		d := &l.Disks[i]
		free, err := freeSpace(filepath.Dir(d.place()))
		if err != nil {
			return err
		}
		if lacks := need[d.fileSystem()] - free; lacks > 0 {
			return fmt.Errorf("disk %d: %w: %s: %w: to keep the VM's disks here, their file system needs %d bytes more: "+
				"make room, or delete them if nobody needs them", i, ErrImage, d.Path, ErrCannotKeep, lacks)
		}
	}
	for _, i := range moves { // a crash at the end of an earlier copy may have left older former images
		if err := atomicfile.Rename(l.Disks[i].aside(), l.Disks[i].keptName()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("disk %d: keep a former image: %w", i, err)
		}
	}
	name := (*Disk).aside
	err := l.update(true, func(g *Ledger) {
		if g.Copying != "" { // a forced start goes back to former images, so half a copy must not become a former image
			name, whole = (*Disk).keptName, false
		}
		g.Given, g.Base, g.Aside = "", "", whole
	})
	if err != nil {
		return err
	}
	for _, i := range moves {
		d := &l.Disks[i]
		if err := atomicfile.SyncFiles(d.place()); err != nil { // a QEMU that was killed has not synced the image
			return fmt.Errorf("disk %d: keep the former image: %w", i, err)
		}
		if err := atomicfile.Rename(d.place(), name(d)); err != nil {
			return fmt.Errorf("disk %d: keep the former image: %w", i, err)
		}
		if whole && !strange[i] {
			_ = d.cloneFormer() // without the clone, the whole disk is copied
		}
	}
	return nil
}

// ErrCannotKeep says that there is no room for an image beside its successor, or that it is a
// device.
var ErrCannotKeep = errors.New("it may hold something that exists nowhere else, and the VM's disk would be copied over it")

// toSetAside returns the images that are to be renamed. whole says that they are, with those that
// are kept already, all disks of the VM.
func (l *Layout) toSetAside(strange []bool, doubtful bool) (moves []int, whole bool, err error) {
	g, err := l.Ledger()
	if err != nil && !errors.Is(err, ErrLedger) {
		return nil, false, err
	}
	kept, needed := 0, false
	for _, i := range l.replicated() {
		d := &l.Disks[i]
		st, err := os.Stat(d.Path)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return nil, false, err
		}
		blank := d.IsEmpty()
		if _, err := os.Lstat(d.aside()); err == nil && (g.Aside || g.Copying != "" || blank) {
			kept++
			continue
		}
		if st == nil || g.Copying != "" && !strange[i] { // nothing, or half a copy
			continue
		}
		better := !blank && (doubtful || strange[i])
		if st.Mode().IsRegular() {
			moves, needed = append(moves, i), needed || better
		} else if better {
			return nil, false, d.refuseDevice(i)
		}
	}
	if !needed {
		moves = nil
	}
	return moves, kept+len(moves) == len(l.replicated()), nil
}

// fileSystem returns the device number of the image's file system.
func (d *Disk) fileSystem() uint64 {
	var st unix.Stat_t
	_ = unix.Stat(filepath.Dir(d.place()), &st) // freeSpace reports a directory that is missing
	return st.Dev
}

// KeepsFormer reports whether the former images that an unfinished copy has replaced are still
// there.
func (l *Layout) KeepsFormer() bool {
	if g, err := l.Ledger(); err == nil && g.Aside && g.Copying == "" { // images that were not renamed yet are still at the disks' paths
		return true
	}
	for _, i := range l.replicated() {
		if _, err := os.Lstat(l.Disks[i].aside()); err != nil {
			return false
		}
	}
	return true
}

// KeepAside keeps the former images although the new ones are complete, and returns their paths.
// Images that were kept earlier stay too.
func (l *Layout) KeepAside() (kept []string, err error) {
	for _, i := range l.replicated() {
		d := &l.Disks[i]
		to := d.keptName()
		switch err := atomicfile.Rename(d.aside(), to); {
		case err == nil:
			kept = append(kept, to)
		case !errors.Is(err, fs.ErrNotExist):
			return kept, fmt.Errorf("disk %d: keep the undamaged image: %w", i, err)
		}
	}
	return kept, nil
}

// HasFormer reports whether there are former images although the images at the disks' paths are
// complete.
func (l *Layout) HasFormer() bool {
	g, err := l.Ledger()
	return err == nil && g.Copying == "" && !g.Aside && slices.ContainsFunc(l.replicated(), func(i int) bool {
		_, err := os.Lstat(l.Disks[i].aside())
		return err == nil
	})
}

// DropFormer removes the former images, unless the images that replace them are incomplete.
func (l *Layout) DropFormer() error {
	if !l.HasFormer() {
		return nil
	}
	var errs []error
	for _, i := range l.replicated() {
		if err := os.Remove(l.Disks[i].aside()); err != nil && !errors.Is(err, fs.ErrNotExist) {
			errs = append(errs, fmt.Errorf("remove a former image: %w", err))
		}
	}
	return errors.Join(errs...)
}

// Choose makes this host's images the ones to start the VM from, as an operator has decided,
// whatever other hosts have. The former images replace an unfinished copy, if they were kept.
func (l *Layout) Choose() error {
	g, err := l.Ledger()
	if err != nil && !errors.Is(err, ErrLedger) {
		return err
	}
	if errors.Is(err, ErrLedger) || errors.Is(l.checkCertain(g), ErrUncertain) {
		for _, i := range l.replicated() {
			if err := l.ignoreOverlays(i); err != nil {
				return err
			}
		}
		if err := l.Committed(); err != nil && !errors.Is(err, ErrLedger) {
			return err
		}
	}
	if g.Copying != "" || g.Aside {
		if !l.KeepsFormer() {
			return fmt.Errorf("start from the disks of this host: %w of those of host %s, and the former ones were not all kept", ErrUnfinished, g.From)
		}
		if err := l.update(true, func(g *Ledger) { g.Copying, g.Aside = "", true }); err != nil { // an interrupted Choose can be repeated
			return err
		}
		for _, i := range l.replicated() {
			d := &l.Disks[i]
			if err := os.Rename(d.aside(), d.place()); err != nil && !errors.Is(err, fs.ErrNotExist) {
				return fmt.Errorf("start from the disks of this host: %w", err)
			}
			if err := atomicfile.SyncDir(filepath.Dir(d.place())); err != nil {
				return err
			}
		}
	}
	return l.update(true, func(g *Ledger) { g.Aside, g.Behind, g.Base, g.Chosen = false, "", "", true })
}

// FlushImages returns when all that the primary has written to the images of a secondary is safe
// there, also if the host loses power. QEMU exports them on the unix socket sock.
func (l *Layout) FlushImages(ctx context.Context, sock string) error {
	return l.flushExports(ctx, sock, "")
}
