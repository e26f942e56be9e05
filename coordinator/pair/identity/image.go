package identity

import (
	"errors"
	"slices"
)

// This file has the record that a host keeps of each of its images. An epoch is here a period in
// which one host wrote the VM's disks, alone or with one secondary. Its generation is the number of
// the ownership record in which it began. A host's history lists the epochs whose writes its disks
// have, and Head is the newest one (history.go).

// Image is a host's record of one image of the VM's disks. The image has the writes of the epochs
// in the host's history up to Epoch, except those in Gaps.
type Image struct {
	Disk int `json:"disk"` // the disk's index among the VM's disks
	// Epoch is the epoch in which the image was last written. It is "" if that was before the host
	// kept a history.
	Epoch Epoch `json:"epoch,omitempty"`
	// Gaps are the epochs whose writes the image may lack, because it was replaced, damaged or out
	// of use.
	Gaps []Gap `json:"gaps,omitempty"`
	// Made is the generation in which the image began as an empty disk, if that is known.
	Made uint64 `json:"made,omitempty"`
	// Booted is the generation of the last epoch that began with a boot, and not with a running VM.
	Booted uint64 `json:"booted,omitempty"`
	// Blind is like Booted, for a boot from a block device or a moved file. Their timestamps cannot
	// prove that the image was unchanged.
	Blind   uint64  `json:"blind,omitempty"`
	Unheard Unheard `json:"unheard,omitempty"` // writes after Epoch that no client saw
	// Copied says that a copy has filled the image, and that the host has not taken the source's
	// history yet. Over is the host's newest epoch at the time of that copy.
	Copied bool  `json:"copied,omitempty"`
	Over   Epoch `json:"over,omitempty"`
	// Open says that colod has not seen the end of the QEMU that last had the image open.
	Open bool `json:"open,omitempty"`

	Doubt string `json:"doubt,omitempty"` // why the file may not be what this record describes
	Use   Use    `json:"use,omitempty"`
}

// DoubtChanged is the Doubt of an image that something other than the VM has written.
const DoubtChanged = "it was changed while the VM did not have it"

// A Gap is a range of epochs: those whose generations are above After and below Before.
type Gap struct {
	After  uint64 `json:"after"`
	Before uint64 `json:"before"`
}

// Use says whether the VM had an image when it last ran on a host.
type Use string

const (
	InUse    Use = ""         // it is among the VM's disks
	Added    Use = "added"    // the VM has never had the image on this host
	Removed  Use = "removed"  // it is not among the VM's disks any more
	Returned Use = "returned" // it was removed, and is among them again
)

// Unheard marks writes that no client has seen: the VM kept running after replication was cut,
// while its output was blocked. Such writes do not make a history part from another one. They
// become an epoch when the host wins the ownership record.
type Unheard string

const (
	Cut   Unheard = "cut"   // replication was cut
	Ended Unheard = "ended" // and then the VM was shut down; sorts after Cut
)

// Images are the records of all images that a host has of a VM.
type Images struct {
	List     []Image `json:"list,omitempty"`
	Unusable bool    `json:"unusable,omitempty"` // the VM cannot simply be started from them
	// the host whose images a comparison has found damaged
	Damaged string `json:"damaged,omitempty"`
	// Crosschecks is always set. Without it, a host of release e72ed8ef would not prove an image by
	// comparing its content with the sender's.
	Crosschecks bool `json:"crosschecks,omitempty"`
}

const (
	maxGaps   = 8
	maxImages = 64
	maxDoubt  = 200
)

// AddGap registers that the image may lack the writes between two generations.
func (i *Image) AddGap(g Gap) {
	covers := func(a, b Gap) bool { return a.After <= b.After && a.Before >= b.Before }
	if g.After+1 >= g.Before || slices.ContainsFunc(i.Gaps, func(o Gap) bool { return covers(o, g) }) {
		return
	}
	gaps := append(slices.DeleteFunc(slices.Clone(i.Gaps), func(o Gap) bool { return covers(g, o) }), g)
	if len(gaps) > maxGaps { // merge the two oldest gaps; a gap that is too wide only costs space
		gaps[1] = Gap{min(gaps[0].After, gaps[1].After), max(gaps[0].Before, gaps[1].Before)}
		gaps = gaps[1:]
	}
	i.Gaps = gaps
}

// Rejoin registers that the VM uses the image again from a generation on. The epochs of h that the
// image has missed until then become a gap.
func (i *Image) Rejoin(h *History, generation uint64) {
	gap := Gap{i.findLastCompleteGeneration(), generation}
	if i.Copied || slices.ContainsFunc(h.Epochs, gap.has) {
		i.AddGap(gap)
	}
}

// findLastCompleteGeneration returns the generation up to which the image has all writes. For an
// image that a copy has filled, its own epoch does not count, because the source has continued that
// epoch alone.
func (i *Image) findLastCompleteGeneration() uint64 {
	if i.Copied {
		return max(i.Epoch.Generation(), 1) - 1
	}
	return i.Epoch.Generation()
}

func (g Gap) has(e Epoch) bool { return g.After < e.Generation() && e.Generation() < g.Before }

// lacks reports whether the image may lack writes of an epoch. "" is the time before all epochs.
func (i *Image) lacks(e Epoch) bool {
	return slices.ContainsFunc(i.Gaps, func(g Gap) bool { return g.has(e) || e == "" && g.After == 0 })
}

// Find returns the image of a disk, or else a removed image that had the same index. It returns nil
// if there is neither, and if s is nil.
func (s *Images) Find(disk int) *Image {
	if s == nil {
		return nil
	}
	if i := slices.IndexFunc(s.List, func(o Image) bool { return o.Disk == disk }); i >= 0 {
		return &s.List[i]
	}
	return nil
}

// needsCrosscheckBy reports whether the host that sent r would have to ask for a crosscheck of
// these images, but has not announced them. A crosscheck is needed if these images had a blind
// boot after that host's newest epoch.
func (s *Images) needsCrosscheckBy(r *Report) bool {
	if s == nil || r.Head() == "" || r.Images != nil && r.Images.Crosschecks {
		return false
	}
	return slices.ContainsFunc(s.List, func(i Image) bool { return i.Use != Removed && i.Blind > r.Head().Generation() })
}

func (s *Images) check() error {
	if s == nil {
		return nil
	}
	if len(s.List) > maxImages || len(s.Damaged) > maxName {
		return errors.New("the list of the images is too long")
	}
	for _, i := range s.List {
		if len(i.Gaps) > maxGaps || len(i.Doubt) > maxDoubt {
			return errors.New("the record of an image is too long")
		}
		if err := errors.Join(checkToken(string(i.Epoch)), checkToken(string(i.Over))); err != nil {
			return err
		}
	}
	return nil
}
