// Package identity tells apart two machines that have the same host name, and two copies of a VM's
// disks that have the same VM name. Names and generations cannot do that, because a host or the
// witness may have been restored from a backup.
//
// Each host keeps a [History] of its copy of the disks, and an [Image] record for each image. Hosts
// send both to each other in a [Report]. [Judge] compares two reports, and so decides where the VM
// may start and which images a copy may overwrite. A [Tracker] holds this state for one VM on one
// host, and writes a summary of it, the mark, into the ownership record.
//
// In this package, an epoch is always an [Epoch] of a history, and never the time between two
// checkpoints.
//
// The package does no I/O and has no clock. docs/dev/identity.md has the rules, and why they are
// safe.
package identity

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// An Epoch is a period in which one host wrote the VM's disks, either alone or together with one
// secondary. Its text is the generation of the ownership record in which it began, a dot, and a
// random part.
type Epoch string

// Generation returns the number before the dot, which grows along a history. It is 0 for "".
func (e Epoch) Generation() uint64 {
	text, _, _ := strings.Cut(string(e), ".")
	gen, _ := strconv.ParseUint(text, 10, 64)
	return gen
}

// Machine is one installation of colod under a host's name.
type Machine struct {
	Name         string `json:"name"`
	Installation string `json:"id,omitempty"`
}

// Holder is a machine that has had a copy of the VM's disks. A history keeps the last epoch of each
// holder in addition to its newest maxEpochs epochs.
type Holder struct {
	Machine
	// Epoch is the last epoch in which the machine had the disks. It is "" in a stored history
	// if the machine had them only before it kept a history.
	Epoch Epoch `json:"epoch,omitempty"`
}

// History lists the epochs whose writes a copy of the VM's disks contains. Two histories have
// parted if neither contains the other's newest epoch. The slices are never changed in place,
// because reports and saved notes share them.
type History struct {
	VM     string  `json:"vm,omitempty"`     // the VM's ID, if it was known
	Epochs []Epoch `json:"epochs,omitempty"` // oldest first
	// Dropped are epochs of other histories that a person has overruled, or that a yield has made
	// void (yield.go). Disks with such an epoch may get a copy, but their images are kept unless
	// GivenUp has the epoch too.
	Dropped []Epoch `json:"dropped,omitempty"`
	// GivenUp are the dropped epochs whose disks a person has explicitly given up (colod disk
	// choose), so that these disks may be overwritten.
	GivenUp []Epoch `json:"given_up,omitempty"`
	Unheard Unheard `json:"unheard,omitempty"` // writes after the newest epoch that no client saw
	// Floor is the last generation in which the disks were written without a history. Nothing is
	// known of the epochs until then, so they count as ancestors.
	Floor uint64 `json:"floor,omitempty"`
	// Doubted is the generation of the last epoch that began with images which may have been
	// restored to an older state. Disks whose newest epoch is older may then be the better ones,
	// although they are ancestors.
	Doubted uint64 `json:"doubted,omitempty"`

	Holders []Holder `json:"hosts,omitempty"`
	// machines whose name another installation has taken
	Replaced []Machine `json:"replaced,omitempty"`
}

// How many entries of each kind a history keeps. An epoch that is forgotten counts as parted.
const (
	maxEpochs   = 128
	maxDropped  = 16
	maxHolders  = 16
	maxReplaced = 16
)

// Head returns the newest epoch, or "".
func (h *History) Head() Epoch {
	if len(h.Epochs) == 0 {
		return ""
	}
	return h.Epochs[len(h.Epochs)-1]
}

// descendsFrom reports whether the epoch e is known to be an ancestor of these disks.
func (h *History) descendsFrom(e Epoch) bool {
	return e != "" && (slices.Contains(h.Epochs, e) || slices.ContainsFunc(h.Holders, func(o Holder) bool { return o.Epoch == e }))
}

// contains reports whether the epoch e is known to be an ancestor, or was dropped by a person's
// decision or by a yield.
func (h *History) contains(e Epoch) bool { return h.descendsFrom(e) || slices.Contains(h.Dropped, e) }

// IsHeadOnlyOn reports whether host has written the disks since it last shared them with another
// host, as far as the history knows.
func (h *History) IsHeadOnlyOn(host string) bool {
	return h.Head() != "" && !slices.ContainsFunc(h.Holders, func(o Holder) bool { return o.Name != host && o.Epoch == h.Head() })
}

func (h *History) isOfSameVM(o *History) bool { return h.VM == o.VM || h.VM == "" || o.VM == "" }

// covers reports whether disks with the history h may take the place of disks with the history o.
// That does not prove that the replaced disks are worthless: see [Judge]. The floor does not apply
// to the disks of another VM that had the same name.
func (h *History) covers(o *History) bool {
	sameVM := h.isOfSameVM(o)
	return o.Head() == "" || h.contains(o.Head()) || sameVM && o.Head().Generation() <= h.Floor
}

func (h *History) findHolder(name string) Holder {
	if i := slices.IndexFunc(h.Holders, func(o Holder) bool { return o.Name == name }); i >= 0 {
		return h.Holders[i]
	}
	return Holder{}
}

// FindInstallation returns the installation of the machine that has had the disks under a host
// name, or "".
func (h *History) FindInstallation(name string) string { return h.findHolder(name).Installation }

func (h *History) setHolder(o Holder) {
	if h.findHolder(o.Name) != o {
		others := slices.DeleteFunc(slices.Clone(h.Holders), func(was Holder) bool { return was.Name == o.Name })
		h.Holders = addMissing(others, maxHolders, o)
	}
}

// Equals reports whether two histories have the same content.
func (h *History) Equals(o *History) bool {
	return h.VM == o.VM && h.Floor == o.Floor && h.Doubted == o.Doubted && h.Unheard == o.Unheard && slices.Equal(h.Epochs, o.Epochs) &&
		slices.Equal(h.Dropped, o.Dropped) && slices.Equal(h.GivenUp, o.GivenUp) && slices.Equal(h.Holders, o.Holders) && slices.Equal(h.Replaced, o.Replaced)
}

// addMissing appends the entries of more that are neither zero nor in list, and returns the last
// limit entries of the result. It does not change list in place.
func addMissing[T comparable](list []T, limit int, more ...T) []T {
	var zero T
	for _, x := range more {
		if x != zero && !slices.Contains(list, x) {
			list = append(slices.Clip(list), x)
		}
	}
	return list[max(len(list)-limit, 0):]
}

// Report is what a host sends to the other hosts about itself and its copy of the disks.
type Report struct {
	Installation string `json:"installation"`
	History
	Images *Images `json:"images,omitempty"` // nil without disks
	Heir   uint64  `json:"heir,omitempty"`   // see [Tracker.NoteHeir]
}

// Check returns an error if r cannot have come from colod. A nil report is valid.
func (r *Report) Check() error {
	if r == nil {
		return nil
	}
	return errors.Join(checkToken(r.Installation), r.History.Check(), r.Images.check())
}

// Check returns an error if h cannot have come from colod.
func (h *History) Check() error {
	if len(h.Epochs) > maxEpochs || max(len(h.Dropped), len(h.GivenUp)) > maxDropped || len(h.Holders) > maxHolders || len(h.Replaced) > maxReplaced {
		return errors.New("the history of the disks is too long")
	}
	if err := errors.Join(checkToken(h.VM), checkToken(string(h.Unheard))); err != nil {
		return err
	}
	epochs, machines := slices.Concat(h.Epochs, h.Dropped, h.GivenUp), slices.Clone(h.Replaced)
	for _, o := range h.Holders {
		epochs, machines = append(epochs, o.Epoch), append(machines, o.Machine)
	}
	for _, e := range epochs {
		if err := checkToken(string(e)); err != nil {
			return err
		}
	}
	for _, m := range machines {
		if len(m.Name) > maxName {
			return fmt.Errorf("host name of %d bytes, at most %d allowed", len(m.Name), maxName)
		}
		if err := checkToken(m.Installation); err != nil {
			return err
		}
	}
	return nil
}

const (
	maxToken = 64
	maxName  = 253
)

func checkToken(s string) error {
	if len(s) > maxToken || strings.ContainsFunc(s, func(r rune) bool { return r <= ' ' || r > '~' }) {
		return fmt.Errorf("an identity of %d bytes is too long, or not printable", len(s))
	}
	return nil
}
