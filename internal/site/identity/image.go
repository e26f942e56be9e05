package identity

import (
	"errors"
	"slices"
)

// Image is what a host's record says of one image of the VM's disks. Its epochs are those of the
// host's history up to Epoch, without Gaps.
type Image struct {
	Disk  int   `json:"disk"`            // its place among the VM's disks
	Epoch Epoch `json:"epoch,omitempty"` // in which it was written last; "" with an earlier release
	// Gaps are the epochs whose writes it may lack, because it was replaced, damaged or out of use.
	Gaps []Gap  `json:"gaps,omitempty"`
	Made uint64 `json:"made,omitempty"` // the generation in which it began as an empty disk, if that is known
	// Booted is the generation of the last epoch that began with a boot, and not with a running VM.
	Booted uint64 `json:"booted,omitempty"`
	// Blind is the same for a boot from a block device or a moved file, whose times prove nothing.
	Blind   uint64  `json:"blind,omitempty"`
	Unheard Unheard `json:"unheard,omitempty"` // what it got after Epoch
	// Copied says that a copy has filled it, and that the host has not taken the source's history
	// yet. The host's newest epoch was Over then.
	Copied bool  `json:"copied,omitempty"`
	Over   Epoch `json:"over,omitempty"`
	Open   bool  `json:"open,omitempty"` // colod has not seen the end of the QEMU that had it last

	Doubt string `json:"doubt,omitempty"` // why the file may not be what this record describes
	Use   Use    `json:"use,omitempty"`
}

// DoubtChanged is the Doubt of an image that something else than the VM has written.
const DoubtChanged = "it was changed while the VM did not have it"

// A Gap is the epochs whose generations are between After and Before, without these two.
type Gap struct {
	After  uint64 `json:"after"`
	Before uint64 `json:"before"`
}

// Use says whether the VM had an image when it last ran on a host.
type Use string

const (
	InUse    Use = ""
	Added    Use = "added"    // the VM has never had it here
	Removed  Use = "removed"  // it is not among the VM's disks any more
	Returned Use = "returned" // it was removed, and is among them again
)

// Unheard says that the VM has written alone since replication was cut, while its output was
// blocked. No client has seen these writes, so they do not make a history part from another one.
// They become an epoch when the host wins the record.
type Unheard string

const (
	Cut   Unheard = "cut"
	Ended Unheard = "ended" // and then it was shut down; sorts after Cut
)

// Images are the records of all images that a host has of a VM.
type Images struct {
	List        []Image `json:"list,omitempty"`
	Unusable    bool    `json:"unusable,omitempty"`    // the VM cannot simply be started from them
	Damaged     string  `json:"damaged,omitempty"`     // the host whose images a comparison has found damaged
	Crosschecks bool    `json:"crosschecks,omitempty"` // the host can crosscheck the images of another one; not up to bbf56c3f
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
	if len(gaps) > maxGaps { // a gap that is too wide only costs space
		gaps[1] = Gap{min(gaps[0].After, gaps[1].After), max(gaps[0].Before, gaps[1].Before)}
		gaps = gaps[1:]
	}
	i.Gaps = gaps
}

// Rejoin registers that the VM uses the image again from a generation on. It lacks the epochs of h
// that it has missed until then.
func (i *Image) Rejoin(h *History, generation uint64) {
	gap := Gap{i.findWhole(), generation}
	if i.Copied || slices.ContainsFunc(h.Epochs, gap.has) {
		i.AddGap(gap)
	}
}

// findWhole returns the generation up to which the image has all writes. The source of a copy has
// continued its epoch alone.
func (i *Image) findWhole() uint64 {
	if i.Copied {
		return max(i.Epoch.Generation(), 1) - 1
	}
	return i.Epoch.Generation()
}

func (g Gap) has(e Epoch) bool { return g.After < e.Generation() && e.Generation() < g.Before }

// lacks reports whether writes of an epoch may be missing. "" is the time before all epochs.
func (i *Image) lacks(e Epoch) bool {
	return slices.ContainsFunc(i.Gaps, func(g Gap) bool { return g.has(e) || e == "" && g.After == 0 })
}

// Find returns the image of a disk, or else a removed one that had its place. It returns nil if
// there is none, and for an earlier release.
func (s *Images) Find(disk int) *Image {
	if s == nil {
		return nil
	}
	if i := slices.IndexFunc(s.List, func(o Image) bool { return o.Disk == disk }); i >= 0 {
		return &s.List[i]
	}
	return nil
}

// needsCrosscheckBy reports whether a host would have to ask for a crosscheck of these images, and cannot.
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
