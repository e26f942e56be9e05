package identity

import (
	"fmt"
	"slices"
)

// This file compares two hosts' reports of their images, and decides which host has the better
// ones.
//
// An epoch is here a period in which one host wrote the VM's disks, alone or with one secondary.
// Its generation is the number of the ownership record in which it began. A report has the host's
// history, which lists the epochs whose writes its disks have (history.go):
//   - Head is the newest epoch. descendsFrom(e) says that the disks have the writes of epoch e.
//     contains(e) is also true if a person has overruled e, or a yield has made e void.
//   - a.covers(b) says that the disks of a may replace those of b, usually because a contains the
//     head of b. A Holder is a machine with the last epoch in which it had the disks.
//
// A report also has a record of each image (image.go):
//   - An image is doubted if Doubt says why the file may not be what the record describes.
//   - Open says that colod has not seen the end of the QEMU that last had the image open.
//   - Use is Added if the VM has never had the image on this host, and Removed if the image is no
//     longer among the VM's disks. It is Returned if the image was removed and is back.

// Side is one host with its report, which is nil if the host has not reported.
type Side struct {
	Host string
	*Report
}

// Verdict is the result of [Judge]: how this host's images compare with those of another host.
type Verdict struct {
	// Ahead says that this host has writes that clients may have seen, and that the other host
	// lacks. This host gets no copy from the other host, unless a person gives those writes up.
	Ahead bool
	// Behind says why the VM should start on the other host instead; "" if there is no reason.
	Behind string
	// Unproven has the reason for each disk whose image is not proven to be an ancestor of the
	// other host's. Such an image is kept when the other host's is copied here.
	Unproven map[int]string
}

// Judge compares what two hosts know of their images. Every start, copy, rollback, restore and
// choice of disks relies on its verdict. shutDown says that the ownership record shows an orderly
// shutdown of the VM.
func Judge(own, other Side, shutDown bool) Verdict {
	var v Verdict
	if own.Report == nil {
		return v
	}
	if other.Report != nil {
		v.Ahead = !other.covers(&own.History)
		v.Behind = explainBehind(own, other, shutDown)
	}
	if own.Images == nil {
		return v
	}
	for _, image := range own.Images.List {
		if why := (proof{image, own, other}).explainUnproven(); why != "" && image.Use != Removed {
			if v.Unproven == nil {
				v.Unproven = map[int]string{}
			}
			v.Unproven[image.Disk] = why
		}
	}
	return v
}

// hasRecords reports whether the host sent records of its images. A VM without disks has none.
func (s Side) hasRecords() bool { return s.Report != nil && s.Images != nil }

// blames reports whether this side knows that a host's images are damaged.
func (s Side) blames(host string) bool { return s.hasRecords() && s.Images.Damaged == host }

// isDamaged reports whether either host knows that the images of s are damaged.
func isDamaged(s, other Side) bool { return s.blames(s.Host) || other.blames(s.Host) }

func isDoubted(i Image) bool { return i.Doubt != "" && i.Use != Removed }

// isSound reports whether s has all epochs of other, and has no damaged, unusable or doubted image.
func isSound(s, other Side) bool {
	switch {
	case s.Head() == "", !s.covers(&other.History), isDamaged(s, other):
		return false
	case !s.hasRecords():
		return true
	}
	return !s.Images.Unusable && !slices.ContainsFunc(s.Images.List, isDoubted)
}

// explainBehind returns why the other host's images are the better ones to start the VM from, or
// "".
func explainBehind(own, other Side, shutDown bool) string {
	switch {
	case !own.covers(&other.History) && other.contains(own.Head()):
		return "host " + other.Host + " has newer disks"
	case !own.hasRecords():
		return ""
	case isDamaged(own, other) && isSound(other, own):
		return "the disks here differ from those of host " + other.Host + ", and may be damaged"
	}
	for _, image := range own.Images.List {
		if why := explainWorse(image, own, other, shutDown); why != "" {
			return why
		}
	}
	return ""
}

// explainWorse is explainBehind for one image, where the histories do not decide.
func explainWorse(image Image, own, other Side, shutDown bool) string {
	switch theirs := other.Images.Find(image.Disk); {
	case image.Use == Removed, image.Use == Added:
	case image.Doubt != "":
		if isSound(other, own) {
			return fmt.Sprintf("the image of disk %d here may not be the present one, because %s, and host %s has that", image.Disk, image.Doubt, other.Host)
		}
	case theirs == nil, theirs.Doubt != "":
	case image.Open:
		if sawTheEnd := shutDown && !theirs.Open; sawTheEnd && isSound(other, own) {
			return "host " + other.Host + " has the disks as the VM left them at its shutdown, and this host may not"
		}
	case theirs.continues(&image) && own.descendsFrom(theirs.Epoch):
		return fmt.Sprintf("host %s has a newer image of disk %d", other.Host, image.Disk)
	}
	return ""
}

// continues reports whether the image was in use for longer than older, and has all writes of
// older.
func (i *Image) continues(older *Image) bool {
	return i.findLastCompleteGeneration() > older.findLastCompleteGeneration() && !i.lacks(older.Epoch)
}

// mayBeBehind reports whether the absent host, which does not answer, may have better images than
// own, although its history is no newer.
func mayBeBehind(own Side, absent Holder) bool {
	if !own.hasRecords() || absent.Epoch == "" {
		return false
	}
	return slices.ContainsFunc(own.Images.List, func(i Image) bool {
		hasMissedEpochs := i.Use == Returned && absent.Epoch.Generation() > i.findLastCompleteGeneration()
		isSuspect := isDoubted(i) || own.blames(own.Host)
		return hasMissedEpochs || isSuspect && absent.Epoch == own.Head()
	})
}
