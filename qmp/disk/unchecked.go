package disk

import (
	"fmt"
	"os"
	"slices"

	"colod/internal/util/atomicfile"
)

// This file has helpers for images whose content is in doubt. It notes in the ledger, this host's
// file on the state of its images (ledger.go), that no copy or operator has confirmed them yet. It
// also finds locked and damaged images, and clones and names the former images that aside.go keeps.

// NoteUnchecked notes that the VM starts from images that may have changed while no QEMU had them
// open. The note lasts until another host has a complete copy, or [Layout.NoteChecked].
func (l *Layout) NoteUnchecked() error { return l.update(true, func(g *Ledger) { g.Unchecked = true }) }

// NoteChecked notes that an operator accepts this host's images as good.
func (l *Layout) NoteChecked() error { return l.update(true, func(g *Ledger) { g.Unchecked = false }) }

// Unchecked reports whether [Layout.NoteUnchecked] holds.
func (l *Layout) Unchecked() bool {
	g, err := l.Ledger()
	return err == nil && g.Unchecked
}

// InUse reports whether a QEMU has locked an image.
func (l *Layout) InUse() bool {
	return slices.ContainsFunc(l.replicated(), func(i int) bool {
		return exists(l.Disks[i].Path) && l.Disks[i].checkLocks() != nil
	})
}

// Headless reports whether a qcow2 image has lost its header.
func (d *Disk) Headless() bool {
	if d.Format != QCOW2 {
		return false
	}
	f, err := os.Open(d.Path)
	if err != nil {
		return false
	}
	defer f.Close()
	var magic [len(qcow2Magic)]byte
	_, _ = f.ReadAt(magic[:], 0) // what cannot be read stays zero
	return string(magic[:]) != qcow2Magic
}

// cloneFormer begins the new image as a clone of the image that was set aside, so that only what
// differs is copied. Where the file system cannot share blocks, it does nothing.
func (d *Disk) cloneFormer() error {
	path := d.place()
	f, err := os.OpenFile(part(path), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer os.Remove(f.Name())
	defer f.Close()
	if !clone(f, d.aside()) {
		return nil
	}
	if err := f.Sync(); err != nil {
		return err
	}
	return atomicfile.Rename(f.Name(), path)
}

// keptName is a name that no earlier kept image has.
func (d *Disk) keptName() string {
	name := d.place() + ".undamaged"
	for n := 2; exists(name); n++ {
		name = fmt.Sprintf("%s.undamaged.%d", d.place(), n)
	}
	return name
}
