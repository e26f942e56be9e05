package identity

import "slices"

// This file proves that a copy may overwrite an image without the loss of a write.
//
// An epoch is here a period in which one host wrote the VM's disks, alone or with one secondary.
// Its generation is the number of the ownership record in which it began. Terms from other files:
//   - A Side is a host with its history, the list of epochs whose writes its disks have. Head is
//     the newest epoch, and Floor the last generation from before the history was kept
//     (history.go).
//   - Unheard writes were made while the VM's output was blocked, so no client saw them. Cut says
//     that replication had ended, and Ended that the VM was then shut down (image.go).
//   - An image is Added if the VM has never had it on this host, and Returned if it was removed and
//     is back. Open says that colod has not seen the end of its last QEMU (image.go).

// proof decides whether the source of a copy has all writes of one image on this host. Only then
// may the copy overwrite the image. docs/dev/identity.md has the rules.
type proof struct {
	image       Image
	own, source Side
}

// explainUnproven returns what is missing from the proof, or "".
func (p proof) explainUnproven() string {
	switch {
	case p.image.Doubt != "":
		return p.image.Doubt
	case p.image.Use == Added:
		return "colod has no record of it"
	case p.image.Use == Returned && !p.source.hasRecords():
		return "it was removed from the VM for a time"
	case p.source.Report == nil && p.own.findHolder(p.source.Host).Epoch != "":
		return "host " + p.source.Host + " no longer reports a history of its disks"
	case p.source.Report == nil:
		return "" // the session has ended, so no copy follows
	case p.source.Images == nil:
		return "host " + p.source.Host + " has sent no record of its images"
	case p.needsHistory() && p.isGivenUp():
		return ""
	}
	epochs, unheard := []Epoch{p.image.Epoch}, p.image.Unheard
	if p.needsHistory() {
		epochs, unheard = append(epochs, p.own.Head()), max(unheard, p.own.Unheard)
	}
	newest := uint64(0)
	for _, e := range epochs {
		if why := p.explainLack(e); why != "" {
			return why
		}
		newest = max(newest, e.Generation())
	}
	switch {
	case unheard == Ended:
		return "the VM was shut down on it while the witness did not answer"
	case unheard == Cut && p.findSourceImage().Booted > newest:
		return "the VM ran on it last, without the other host and the witness"
	case p.isFresh():
	case p.isRecordStale(newest):
		return "its record is older than what host " + p.source.Host + " knows of it"
	case isDamaged(p.source, p.own):
		return "the VM's disks on host " + p.source.Host + " may be damaged"
	}
	return ""
}

// explainLack returns why the source may lack the writes of an epoch, or "".
func (p proof) explainLack(e Epoch) string {
	switch {
	case p.isBelowFloor(e):
	case e == "":
		return "its history is not known"
	case !p.source.descendsFrom(e):
		return "it has writes that the VM's disk on host " + p.source.Host + " lacks"
	}
	// A stored history may have a doubt for which the image's record has no gap.
	isDoubted := e != "" && e.Generation() < p.source.Doubted
	if isDoubted || p.findSourceImage().lacks(e) {
		return "the VM's disk on host " + p.source.Host + " may have been set back, replaced or damaged since"
	}
	return ""
}

// isFresh reports whether a copy has filled the image, while the host still has its history from
// before that copy.
func (p proof) isFresh() bool { return p.image.Copied && p.image.Over == p.own.Head() }

// needsHistory reports whether the host's history describes the image too. The image's record and
// the history are then two separate notes, and the proof must hold for both.
func (p proof) needsHistory() bool { return p.image.Use == InUse && !p.isFresh() }

// isGivenUp reports whether a person has chosen the source's disks over this host's, and the image
// has not been written since.
func (p proof) isGivenUp() bool {
	return slices.Contains(p.source.GivenUp, p.own.Head()) && slices.Contains(p.own.Epochs, p.image.Epoch)
}

// isBelowFloor reports whether an epoch is from before the source kept a history. The floor
// counts only if the source knows no epoch in which this host had the disks.
func (p proof) isBelowFloor(e Epoch) bool {
	if p.findHeldEpoch() != "" || !p.source.isOfSameVM(&p.own.History) {
		return false
	}
	return p.source.Floor > 0 && e.Generation() <= p.source.Floor
}

// isRecordStale reports whether a QEMU may have written the image in a later generation than
// newest, which is the last one that this host's notes show.
func (p proof) isRecordStale(newest uint64) bool {
	return p.image.Open && p.image.Use == InUse && p.findHeldEpoch().Generation() > newest
}

// findHeldEpoch returns the last epoch in which the source knows this host to have had the disks.
func (p proof) findHeldEpoch() Epoch { return p.source.findHolder(p.own.Host).Epoch }

// findSourceImage returns the source's record of the same disk, or an empty record if it has none.
func (p proof) findSourceImage() *Image {
	if image := p.source.Images.Find(p.image.Disk); image != nil {
		return image
	}
	return new(Image)
}
