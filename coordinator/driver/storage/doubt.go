package storage

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"colod/qmp/disk"
)

// Anything can happen to an image while no QEMU has it open, and the file may look the same
// afterwards. There are two defences. The VM does not start from an image that is plainly spoiled,
// so the other host starts it. Other changes cannot be distinguished from the writes that a power
// cut loses, not even by a comparison. So unless the images are exactly as the last QEMU left them,
// or their trail vouches for them, their records get a gap: a note that they may lack writes. The
// other host then keeps its own images.
//
// A trail is a host's note of the session and the round in which its images were last equal to
// another host's (trail.go). A round is a numbered moment at which both hosts have flushed their
// images. A session is one period of replication with that host. A trail's lease is the time up to
// which a change of an image counts as the VM's own.
//
// k.Book has the records of the images (package images). The ledger, which k.layout keeps, is a
// separate note of an unfinished copy or takeover. The overlays hold what a secondary has written,
// and a takeover commits them into the images.

// InDoubt reports whether the images here may hold something other than what the VM has written. No
// record of the VM's writes then shows where they differ from another host's.
//
// There are three cases. Unchecked: the VM was started from images that may have changed while no
// QEMU had them open. Doubtful: an operator chose these images although another host's may be
// newer. Strange: an image is absent, unknown, another file or spoiled.
func (k *Disks) InDoubt() bool {
	return k.layout.Unchecked() || k.layout.Doubtful() || slices.Contains(k.Book.ListStrange(), true)
}

// doubtImages has the other host keep its images, if a rollback is about to replace ones that may
// have changed.
func (k *Disks) doubtImages() error {
	// Replace notes the gaps of the images that are about to go, and reports whether they may have
	// changed.
	if k.Book.Replace() {
		return k.noteUnchecked()
	}
	return nil
}

// noteUnchecked notes in the ledger that the images' records have a gap, and reports that once. The
// note lasts until another host has a whole copy, or an operator ends the doubt.
func (k *Disks) noteUnchecked() error {
	k.forgetOrigin() // so that an operator's repair ends the doubt
	if k.layout.Unchecked() {
		return nil
	}
	// A new VM has no earlier disks, so it gets no event.
	if err := k.layout.NoteUnchecked(); err != nil || k.wasDeleted.Load() {
		return err
	}
	k.Say("colod cannot prove that the VM's disks are as it left them, so the other host keeps its own, with the ending .undamaged; " +
		"if it has no room for that and the VM's data is intact, run colod disk repair " + k.VMConfig.Name)
	return nil
}

// origin is the trail of the images from which the VM was started, and the other host of that
// trail's session. It is kept until the two hosts can compare their trails at a copy (checkOrigin).
//
// For example, host a is restored from a snapshot that has its images and its trail of round 3.
// They fit each other, so host a sees nothing wrong and starts the VM. Only host b's trail of round
// 7 shows that host b has writes which the copy would destroy.
type origin struct {
	disk.Trail
	With string `json:"with"`
	// Until is the end of the trail's lease, if colod had not seen QEMU end.
	Until int64 `json:"until_ns,omitempty"`
	Ahead bool  `json:"ahead,omitempty"` // as in the trail
}

func (k *Disks) forgetOrigin() { k.learn(func(f *findings) { f.Origin = origin{} }) }

// findUncheckedOrigin returns the origin, unless a copy to the given host checks it. A third host
// inherits the origin with the disks, because that host may later overwrite the images of the host
// that the origin names.
func (k *Disks) findUncheckedOrigin(host string) origin {
	if o := k.known().Origin; o.With != host {
		return o
	}
	return origin{}
}

// checkOrigin refuses a copy to a host whose trail, other, does not fit the trail that the VM was
// started from. This host may then have been set back together with its notes, as by a snapshot of
// its file system. In the next attempt the other host keeps its images. written is a time, by this
// host's clock, at or after which the session has written one of the other host's images.
func (k *Disks) checkOrigin(host string, other *disk.Trail, written int64) error {
	own := k.known().Origin
	if other == nil || own == (origin{}) || own.With != host {
		return nil
	}
	newest := own.Round
	if own.Primary { // the secondary notes a round first
		newest++
	}
	// The trails fit if they are of one session, and the other host has neither a later round nor a
	// later write. A write that both hosts got is within the lease here, unless this host was set
	// back to before it.
	if other.Session == own.Session && other.Round <= newest && (own.Until == 0 || written <= own.Until) {
		return nil
	}
	k.Book.Distrust()
	return errors.Join(fmt.Errorf("host %s may have newer disks than those that the VM was started from", host), k.noteUnchecked())
}

// finishTimeout is for a commit of large overlays to a slow disk.
const finishTimeout = time.Hour

// finishTakeover commits the overlays that a takeover has left, before the images are set aside or
// get new overlays.
func (k *Disks) finishTakeover() error {
	ctx, cancel := context.WithTimeout(k.Ctx, finishTimeout)
	defer cancel()
	_, err := k.layout.FinishTakeover(ctx, k.Book.ListStrange())
	return err
}

// Quitting is called when QEMU has announced its orderly end, before the pair machine learns of
// that. Such a QEMU cancels the commits of a takeover that are under way, so the ledger notes which
// overlays still have to be committed.
func (k *Disks) Quitting() {
	if !k.Replicates() {
		return
	}
	if err := k.layout.Quitting(); err != nil {
		k.Log.Error().Err(err).Msg("cannot save that the overlays are not in the images yet")
	}
}
