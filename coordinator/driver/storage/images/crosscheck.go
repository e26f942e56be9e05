package images

import (
	"slices"

	"colod/coordinator/pair/identity"
	"colod/qmp/disk/activitylog"
)

// Before a host gets a secondary, the VM's disks are copied to it from the primary's host, the
// "source". That copy may overwrite an old image here only if no data is lost. Normally the
// records, which are colod's notes on each image (book.go), prove that the image is an ancestor.
// The files' modification times prove that the records are true. But a block device has no times,
// and a file that was moved is another file. Then the content is the proof: in a crosscheck, the
// source compares all data before it writes anything. An image that does not pass is kept. This
// file decides which images get a crosscheck, and which differences it excuses.
//
// An "excuse" names the regions in which the two images may differ, because the VM is known to have
// written there. A boot is "blind" if the image's times could not show that it was unchanged. An
// ancestor is an image from which the source descends, so that overwriting it loses nothing. A
// doubt is a reason why a file may not be what its record describes. A finding is the result of
// comparing a file with its record, and examine.go lists its states. An epoch is a time in which
// one host wrote the VM's disks, and its generation orders it among the others.

// crosscheckState is the progress of the crosscheck of one image. A copy or a boot resets it.
type crosscheckState string

const (
	crosscheckNone   crosscheckState = ""
	crosscheckBegun  crosscheckState = "begun"
	crosscheckFailed crosscheckState = "failed"
)

// canCrosscheck reports whether there is a source with records of its images.
func canCrosscheck(source identity.Side) bool { return source.Report != nil && source.Images != nil }

// isBlindSince reports whether the source has had a blind boot since the image here was written.
// The source's image may then have been exchanged unnoticed. Blind is the generation of the
// source's last blind boot. If the image here is an unfinished copy, PartOf is the epoch that was
// being copied.
func (f *finding) isBlindSince(source identity.Side) bool {
	theirs := source.Images.Find(f.record.Disk)
	return theirs != nil && theirs.Blind > max(f.record.Epoch.Generation(), f.record.PartOf.Generation())
}

// needsCrosscheck reports whether a path, here or at the source, may lead to other bytes than the
// notes say.
func (f *finding) needsCrosscheck(source identity.Side) bool {
	switch {
	// An earlier crosscheck has not passed, or the file was moved.
	case f.record.Crosscheck != crosscheckNone, f.state == fileMoved:
		return true
	case !canCrosscheck(source):
		return false
	}
	// The image here is a device that may have been written since its QEMU ended, or the source has
	// had a blind boot.
	return f.now.isDevice() && f.state != fileAsLeft || f.isBlindSince(source)
}

// hasFailedCrosscheck reports whether the image has failed a crosscheck. That result holds until
// the file is seen to be changed, moved or replaced. The same bytes get no second crosscheck,
// because the VM keeps writing at the source, and so the excuse would grow until it hides the
// difference.
func (f *finding) hasFailedCrosscheck() bool {
	return f.record.Crosscheck == crosscheckFailed && (f.state == fileAsLeft || f.state == fileUnseen)
}

// chooseExcuse returns where the image may differ from its source in a crosscheck, or "" if it gets
// no crosscheck. The excuses are, from the strictest on:
//   - Nowhere: the images must be equal.
//   - Written: they may differ where the source's QEMU has written since it last had a secondary,
//     or since its start.
//   - Logged: they may also differ in the regions of the activity log. That file names the regions
//     that are being written, and so still shows them after a power cut.
//
// A regular file gets only one crosscheck, and no excuse from the activity log, because keeping the
// file costs only space.
func (f *finding) chooseExcuse(c Copy) activitylog.Excuse {
	switch {
	// A crosscheck is impossible, has failed already, or the source or an operator has said what
	// becomes of the image.
	case !canCrosscheck(c.From), c.Hold, c.Overwrite, f.hasFailedCrosscheck():
		return ""
	case f.now.isDevice() && f.doubt == "":
		return activitylog.Logged
	case f.now.isDevice():
		return activitylog.Written
	// The regular file has had its one crosscheck, or is plainly spoiled.
	case f.record.Crosscheck != crosscheckNone, findSpoil(f) != "":
		return ""
	case f.doubt == doubtChanged: // a person may have written what the VM writes too
		return activitylog.Nowhere
	}
	return activitylog.Written
}

// explainUnchecked returns why an image is kept whose crosscheck has failed or is not possible.
func (f *finding) explainUnchecked(source string) string {
	if f.hasFailedCrosscheck() {
		return "it differs from the VM's disk on host " + source + " where no record explains that, and colod cannot tell which is right"
	}
	return "colod cannot tell whether it or the VM's disk on host " + source + " was changed or exchanged"
}

// isGivenUp reports whether an operator who chose the source's images has named this host's images
// as given up.
func (b *Book) isGivenUp(source identity.Side) bool {
	return source.Report != nil && slices.Contains(source.GivenUp, b.own.Load().Head())
}

// beginCrosscheck marks the images that get a crosscheck. It saves their doubts, because after the
// launch of a QEMU the files no longer show them.
func (b *Book) beginCrosscheck(terms activitylog.Terms) {
	b.change(func() {
		b.terms = terms
		b.rewrite(b.examine(), func(r *record, f *finding) {
			if terms[r.Disk] != "" {
				r.Crosscheck, r.Doubt = crosscheckBegun, f.doubt
			}
		})
	})
}

// FailCrosscheck registers that the images differ from their source where nothing excuses that.
func (b *Book) FailCrosscheck() {
	b.change(func() {
		for i := range b.note.Files {
			if r := &b.note.Files[i]; r.Crosscheck == crosscheckBegun {
				r.Crosscheck = crosscheckFailed
			}
		}
	})
}
