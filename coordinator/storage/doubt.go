package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"colod/qmp/disk"
)

// Anything can happen to an image while no VM has it, and the file may look the same afterwards.
// There are two defences. An image that is plainly spoiled is not started from, so the other node
// starts the guest. Other changes cannot be told from the writes that a power cut loses, not even
// by a comparison. So unless the images are exactly as the last VM left them, or their trail
// vouches for them, their records get a gap, and the other node keeps its own.

// InDoubt reports whether the images here may hold something else than what the guest has written.
// No record of the guest's writes then tells where they differ from another node's.
func (k *Disks) InDoubt() bool {
	return k.layout.Unchecked() || k.layout.Doubtful() || slices.Contains(k.Book.ListStrange(), true)
}

// doubtImages has the other node keep its images, if a rollback is about to replace ones that may
// have changed.
func (k *Disks) doubtImages() error {
	if k.Book.Replace() {
		return k.noteUnchecked()
	}
	return nil
}

// noteUnchecked is the second note of a gap in the records, and the only one that 0011e8a6 reads.
func (k *Disks) noteUnchecked() error {
	k.forgetOrigin() // so that an operator's repair ends the doubt
	if k.layout.Unchecked() {
		return nil
	}
	if err := k.layout.NoteUnchecked(); err != nil || k.wasDeleted.Load() { // a new VM has no earlier disks
		return err
	}
	k.Say("colod cannot prove that the VM's disks are as it left them, so the other host keeps its own, with the ending .undamaged; " +
		"if it has no room for that and the VM's data is intact, run colod disk repair " + k.Pair.Name)
	return nil
}

// origin is the trail from which the guest was started, and the other node of its session.
type origin struct {
	disk.Trail
	With  string `json:"with"`
	Until int64  `json:"until_ns,omitempty"` // the end of its lease, if the VM had not ended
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
// system. In the next attempt the other node keeps its images. written is that of its trail.
func (k *Disks) checkOrigin(node string, other *disk.Trail, written int64) error {
	own := k.known().Origin
	if other == nil || own == (origin{}) || own.With != node {
		return nil
	}
	newest := own.Round
	if own.Primary { // the secondary notes a round first
		newest++
	}
	// A write that both hosts got is within the lease here, unless this host was set back to before it.
	if other.Session == own.Session && other.Round <= newest && (own.Until == 0 || written <= own.Until) {
		return nil
	}
	k.Book.Distrust()
	return errors.Join(fmt.Errorf("host %s may have newer disks than those that the VM was started from", node), k.noteUnchecked())
}

// finishTimeout is for a commit of large overlays to a slow disk.
const finishTimeout = time.Hour

// finishTakeover makes the images whole before they are set aside, or get new overlays.
func (k *Disks) finishTakeover() error {
	ctx, cancel := context.WithTimeout(k.Ctx, finishTimeout)
	defer cancel()
	_, err := k.layout.FinishTakeover(ctx, k.Book.ListStrange())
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
