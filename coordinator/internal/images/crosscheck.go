package images

import (
	"slices"

	"colod/internal/disk/activitylog"
	"colod/internal/site/identity"
)

// The notes prove that an image is an ancestor, and the files' times that the notes are true. A block
// device has no times, and a file that was moved is another one. Then the content is the proof.

// crosscheckState is how far that proof is for one image. A copy and a boot end it.
type crosscheckState string

const (
	crosscheckNone   crosscheckState = ""
	crosscheckBegun  crosscheckState = "begun"
	crosscheckFailed crosscheckState = "failed"
)

// canCrosscheck is false for an earlier release.
func canCrosscheck(source identity.Side) bool {
	return source.Report != nil && source.Images != nil && source.Images.Crosschecks
}

// isBlindSince reports whether the source has booted from an image without times since this one was written.
func (f *finding) isBlindSince(source identity.Side) bool {
	theirs := source.Images.Find(f.record.Disk)
	return theirs != nil && theirs.Blind > max(f.record.Epoch.Generation(), f.record.PartOf.Generation())
}

// needsCrosscheck reports whether a path, here or at the source, may lead to other bytes than the notes say.
func (f *finding) needsCrosscheck(source identity.Side) bool {
	switch {
	case f.record.Crosscheck != crosscheckNone, f.state == fileMoved:
		return true
	case !canCrosscheck(source):
		return false
	}
	return f.now.isDevice() && f.state != fileAsLeft || f.isBlindSince(source)
}

// hasFailedCrosscheck holds until the path leads to other bytes. A later crosscheck would excuse more, because
// the VM keeps writing.
func (f *finding) hasFailedCrosscheck() bool {
	return f.record.Crosscheck == crosscheckFailed && (f.state == fileAsLeft || f.state == fileUnseen)
}

// chooseExcuse returns "" if the image gets no crosscheck. A file gets only one, and no excuse from the
// activity log, because keeping it costs only space.
func (f *finding) chooseExcuse(c Copy) activitylog.Excuse {
	switch {
	case !canCrosscheck(c.From), c.Hold, c.Overwrite, f.hasFailedCrosscheck():
		return ""
	case f.now.isDevice() && f.doubt == "":
		return activitylog.Logged
	case f.now.isDevice():
		return activitylog.Written
	case f.record.Crosscheck != crosscheckNone, findSpoil(f) != "":
		return ""
	case f.doubt == doubtChanged: // a person may have written what the VM writes too
		return activitylog.Nowhere
	}
	return activitylog.Written
}

// explainUnchecked is why an image is kept whose crosscheck has failed, or is not possible.
func (f *finding) explainUnchecked(source string) string {
	if f.hasFailedCrosscheck() {
		return "it differs from the VM's disk on host " + source + " where no record explains that, and colod cannot tell which is right"
	}
	return "colod cannot tell whether it or the VM's disk on host " + source + " was changed or exchanged"
}

// isGivenUp reports whether a person has named this host's images in a choice.
func (b *Book) isGivenUp(source identity.Side) bool {
	return source.Report != nil && slices.Contains(source.GivenUp, b.own.Load().Head())
}

// beginCrosscheck notes the doubts that the launch of a QEMU is about to make invisible.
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
