package identity

import (
	"fmt"
	"slices"
)

// Side is one host with its report, which is nil for a release that keeps no histories.
type Side struct {
	Host string
	*Report
}

// Verdict says what the images of one host are worth beside those of another.
type Verdict struct {
	// Ahead: the host has writes that clients may have seen, and that the other one lacks. It gets no
	// copy from there, unless a person gives them up.
	Ahead bool
	// Behind says why the VM is to start on the other host instead; "" if nothing says so.
	Behind string
	// Unproven has the reason for each disk whose image is not proven to be an ancestor of the other
	// host's. Such an image is kept when the other host's is copied here.
	Unproven map[int]string
}

// Judge compares what two hosts know of their images. Every start, copy, rollback, restore and
// choice goes by it. shutDown says that the ownership record has the VM's orderly end.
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
		if why := explainUnproven(image, own, other); why != "" && image.Use != Removed {
			if v.Unproven == nil {
				v.Unproven = map[int]string{}
			}
			v.Unproven[image.Disk] = why
		}
	}
	return v
}

// explainUnproven returns what is missing from the proof that the source has all writes of an image.
// The image's record and the host's history are two notes, and both have to bear the proof.
func explainUnproven(image Image, own, source Side) string {
	switch {
	case image.Doubt != "":
		return image.Doubt
	case image.Use == Added:
		return "colod has no record of it"
	case image.Use == Returned && (source.Report == nil || source.Images == nil):
		return "it was removed from the VM for a time"
	case source.Report == nil && own.findHolder(source.Host).Epoch != "":
		return "host " + source.Host + " no longer reports a history of its disks"
	case source.Report == nil:
		return "" // there is nothing to compare with but the ownership record
	}
	epochs, unheard := []Epoch{image.Epoch}, image.Unheard
	isFresh := image.Copied && image.Over == own.Head()
	if image.Use == InUse && !isFresh {
		if slices.Contains(source.GivenUp, own.Head()) && slices.Contains(own.Epochs, image.Epoch) {
			return "" // a person's choice
		}
		epochs, unheard = append(epochs, own.Head()), max(unheard, own.Unheard)
	}
	theirs, held := source.Images.Find(image.Disk), source.findHolder(own.Host).Epoch
	newest := uint64(0)
	for _, e := range epochs {
		newest = max(newest, e.Generation())
		// Epochs up to the floor count only for a host that the source knows without any.
		isBelowFloor := held == "" && source.Floor > 0 && e.Generation() <= source.Floor && source.isOfSameVM(&own.History)
		switch {
		case e == "" && !isBelowFloor:
			return "its history is not known"
		case !source.descendsFrom(e) && !isBelowFloor:
			return "it has writes that the VM's disk on host " + source.Host + " lacks"
		case theirs != nil && theirs.lacks(e), e != "" && e.Generation() < source.Doubted:
			return "the VM's disk on host " + source.Host + " may have been set back, replaced or damaged since"
		}
	}
	switch {
	case unheard == Ended:
		return "the VM was shut down on it while the witness did not answer"
	case unheard == Cut && theirs != nil && theirs.Booted > newest:
		return "the VM ran on it last, without the other host and the witness"
	case isFresh:
	case image.Open && image.Use == InUse && held.Generation() > newest:
		return "its record is older than what host " + source.Host + " knows of it"
	case isDamaged(source, own):
		return "the VM's disks on host " + source.Host + " are damaged"
	}
	return ""
}

// isDamaged reports whether either host knows that the images of the first one are damaged.
func isDamaged(s, other Side) bool {
	return s.Images != nil && s.Images.Damaged == s.Host || other.Images != nil && other.Images.Damaged == s.Host
}

// explainBehind returns why the other host's images are the better ones to start the VM from, or "".
func explainBehind(own, other Side, shutDown bool) string {
	if !own.covers(&other.History) && other.contains(own.Head()) {
		return "host " + other.Host + " has newer disks"
	}
	if own.Images == nil {
		return ""
	}
	isSound := other.covers(&own.History) && other.Head() != "" && !isDamaged(other, own) &&
		(other.Images == nil || !other.Images.Unusable && !slices.ContainsFunc(other.Images.List, isDoubted))
	if isSound && isDamaged(own, other) {
		return "the disks here are damaged, and those of host " + other.Host + " are not"
	}
	for _, image := range own.Images.List {
		switch theirs := other.Images.Find(image.Disk); {
		case image.Use == Removed || image.Use == Added:
		case image.Doubt != "" && isSound:
			return fmt.Sprintf("the image of disk %d here may not be the present one, because %s, and host %s has that", image.Disk, image.Doubt, other.Host)
		case image.Doubt != "" || theirs == nil || theirs.Doubt != "":
		case image.Open && isSound && shutDown && !theirs.Open:
			return "host " + other.Host + " has the disks as the VM left them at its shutdown, and this host may not"
		case !image.Open && theirs.findWhole() > image.findWhole() && own.descendsFrom(theirs.Epoch) && !theirs.lacks(image.Epoch):
			return fmt.Sprintf("host %s has a newer image of disk %d", other.Host, image.Disk)
		}
	}
	return ""
}

func isDoubted(i Image) bool { return i.Doubt != "" && i.Use != Removed }

// mayBeBehind reports whether a host that does not answer may have better images than these,
// although its history is no newer.
func mayBeBehind(own Side, absent Holder) bool {
	if own.Images == nil || absent.Epoch == "" {
		return false
	}
	return slices.ContainsFunc(own.Images.List, func(i Image) bool {
		return i.Use == Returned && absent.Epoch.Generation() > i.findWhole() ||
			absent.Epoch == own.Head() && (isDoubted(i) || own.Images.Damaged == own.Host)
	})
}
