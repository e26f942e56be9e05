package images

import (
	"cmp"
	"slices"

	"colod/coordinator/pair/identity"
)

// This file protects the disks that a rollback has replaced, on the secondary's host. The source is
// the host from which the disks are copied here. Former images are those that this host has renamed
// to make way for that copy. b.spare lists the ones that are proven to be ancestors, which are
// earlier states of the source's disks, and so may be deleted.
//
// The history lists the epochs of the disks: the periods in which one host wrote them. Head is the
// newest epoch, and a generation is an epoch's number. A gap names epochs whose writes an image may
// lack (book.go).
//
// A rollback or a restore gives the VM disks that lack its earlier writes, although the history
// continues. The replaced disks become a snapshot on the primary's host. Until this host has that
// snapshot, the proof that an older image is an ancestor rests on a host that may be lost. So:
//   - The former images here are deleted only when the source says that the snapshot has arrived.
//   - The images here report a gap, so that a third host keeps its own images after a takeover.

// AwaitSnapshot registers that the source of a completed copy has a snapshot of replaced disks,
// which this host lacks.
func (b *Book) AwaitSnapshot(source identity.Side) {
	var spare []File
	b.change(func() {
		b.isSpareHeld, spare = true, b.spare
		if source.Report == nil {
			return
		}
		// The VM boots after a rollback, so all epochs since that boot are on the new disks.
		b.note.Replaced = source.Head().Generation()
		if source.Images != nil && len(source.Images.List) > 0 {
			b.note.Replaced = cmp.Or(source.Images.List[0].Booted, b.note.Replaced)
		}
	})
	all, _ := b.findKept() // the image's name protects it without a reason too
	for _, k := range all {
		if k.isFormer && slices.ContainsFunc(spare, k.file.Is) {
			b.noteReason(k.Image, k.file, "it has the disks from before a rollback or a restore, and their snapshot had not arrived from host "+source.Host)
		}
	}
}

// AwaitsSnapshot reports whether [Book.NoteSnapshots] has something to do.
func (b *Book) AwaitsSnapshot() bool {
	b.mu.Lock()
	isAwaited := b.note.Replaced != 0
	b.mu.Unlock()
	return isAwaited || b.Layout.HasFormer()
}

// NoteSnapshots registers that this host has all snapshots of the source of its last copy, and
// deletes the former images that have waited for that.
func (b *Book) NoteSnapshots() error {
	b.change(func() { b.isSpareHeld, b.note.Replaced = false, 0 })
	return b.DropFormer()
}

// KeepFormer gives the former images their lasting names. It is called when the VM runs here,
// because the host that has vouched for them is no longer the primary's.
func (b *Book) KeepFormer() error {
	if !b.Layout.HasFormer() {
		return nil
	}
	b.mu.Lock()
	b.spare = nil
	b.mu.Unlock()
	return b.keepUnproven()
}
