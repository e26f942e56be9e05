package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"colod/coordinator/statefile"
	"colod/internal/util/atomicfile"
	"colod/qmp/disk"
)

// Anything can happen to an image while no VM has it, and the file may look the same afterwards.
// There are two defences. An image that is plainly spoiled is not started from, so the other node
// starts the guest. Other changes cannot be told from the writes that a power cut loses, not even
// by a comparison. So unless the images are exactly as the last VM left them, or their trail
// vouches for them, the other node keeps its own until a person deletes them.

// InDoubt reports whether the images here may hold something else than what the guest has written.
// No record of the guest's writes then tells where they differ from another node's.
func (k *Disks) InDoubt() bool {
	return k.layout.Unchecked() || k.layout.Doubtful() || slices.Contains(k.strange(), true)
}

// readNote returns what was noted of the images; its Files are nil if nothing was.
func (k *Disks) readNote() (note imageFiles) {
	if statefile.Read(k.imageFilesPath(), imageFilesKind, &note) != nil || len(note.Files) != len(k.layout.Disks) {
		return imageFiles{}
	}
	return note
}

// readNoteOfFirstDisks is readNote, also if the last disks were added or removed since.
func (k *Disks) readNoteOfFirstDisks() (note imageFiles) {
	if statefile.Read(k.imageFilesPath(), imageFilesKind, &note) != nil || note.Files == nil {
		return imageFiles{}
	}
	note.Files = note.Files[:min(len(note.Files), len(k.layout.Disks))]
	return note
}

// isAsLeft reports whether colod saw the last VM end, and image i was not written since.
func (n imageFiles) isAsLeft(i int, now imageFile) bool {
	was := n.Files[i]
	return n.Ended && was.Modified == now.Modified && (now.Modified == 0 || was.is(now) && now.Length >= was.Length)
}

// findSpoil says what is plainly wrong with an image that is still the same file; "" if nothing is.
func (k *Disks) findSpoil(note imageFiles, i int, now imageFile) string {
	d := &k.layout.Disks[i]
	if note.Files == nil || note.isAsLeft(i, now) && now.Modified != 0 { // a device has no times
		return ""
	}
	if note.Files[i].Used {
		if blank, _ := d.Blank(); blank {
			return d.Path + " is empty"
		}
		if d.Headless() {
			return d.Path + " is no longer a qcow2 image"
		}
	}
	if was := note.Files[i].Length; now.Length < was {
		return fmt.Sprintf("%s has %d bytes, and had %d when the VM used it", d.Path, now.Length, was)
	}
	return ""
}

// measure returns the images with what no power cut can take from them any more.
func (k *Disks) measure() []imageFile {
	files := k.images()
	for i := range files {
		d := &k.layout.Disks[i]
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

// measureAgain is for images that a copy has filled, or the guest since its start.
func (k *Disks) measureAgain() {
	files := k.measure()
	if note := k.readNote(); !note.Ended && equalFiles(note.Files, files, false) {
		k.saveFiles(imageFiles{Files: files})
	}
}

// doubtImages has the other node keep its images, if the guest is about to start from ones that may
// have changed.
func (k *Disks) doubtImages() error {
	note, changed := k.readNote(), false
	for i, now := range k.images() {
		changed = changed || note.Files != nil && k.layout.Disks[i].Kind == disk.Replicated && !note.isAsLeft(i, now)
	}
	if !changed || k.layout.Unchecked() || k.layout.InUse() { // the last: a running VM is adopted
		return nil
	}
	if back, err := k.layout.Unfinished(); err == nil && back != nil && back.Stage == disk.RollbackDone {
		return nil // colod has replaced them
	}
	return k.noteUnchecked()
}

func (k *Disks) noteUnchecked() error {
	if err := k.layout.NoteUnchecked(); err != nil {
		return err
	}
	k.forgetOrigin() // so that an operator's repair ends the doubt
	k.Say("the VM's disks may have changed while it was off, so the other host keeps its own as PATH.undamaged; " +
		"if it has no room for that and the VM's data is intact, run colod disk repair " + k.Pair.Name)
	return nil
}

// origin is the trail from which the guest was started, and the other node of its session.
type origin struct {
	disk.Trail
	With string `json:"with"`
}

func (k *Disks) forgetOrigin() { k.learn(func(f *findings) { f.Origin = origin{} }) }

// findUncheckedOrigin returns the origin unless a copy to node checks it. A third node inherits it
// with the disks, because it may be the one that later overwrites those of the origin's node.
func (k *Disks) findUncheckedOrigin(node string) origin {
	if o := k.known().Origin; o.With != node {
		return o
	}
	return origin{}
}

// checkOrigin refuses a copy to a node whose trail does not fit the one that the guest was started
// from. This host may then have been set back together with its notes, as by a snapshot of its file
// system. In the next attempt the other node keeps its images.
func (k *Disks) checkOrigin(node string, other *disk.Trail) error {
	own := k.known().Origin
	if other == nil || own == (origin{}) || own.With != node {
		return nil
	}
	newest := own.Round
	if own.Primary { // the secondary notes a round first
		newest++
	}
	if other.Session == own.Session && other.Round <= newest {
		return nil
	}
	return errors.Join(fmt.Errorf("host %s may have newer disks than those that the VM was started from", node), k.noteUnchecked())
}

// finishTimeout is for a commit of large overlays to a slow disk.
const finishTimeout = time.Hour

// finishTakeover makes the images whole before they are set aside, or get new overlays.
func (k *Disks) finishTakeover() error {
	ctx, cancel := context.WithTimeout(k.Ctx, finishTimeout)
	defer cancel()
	_, err := k.layout.FinishTakeover(ctx, k.strange())
	return err
}

// Quitting is called when QEMU has announced its orderly end, before the pair's machine knows.
func (k *Disks) Quitting() {
	if !k.Replicates() {
		return
	}
	if err := k.layout.Quitting(); err != nil {
		k.Log.Error().Err(err).Msg("cannot save that the overlays are not in the images yet")
	}
}
