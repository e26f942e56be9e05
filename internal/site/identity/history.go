// Package identity tells installations of a host, and histories of a VM's disks, from their
// namesakes. A name or a higher generation proves neither.
//
// It does no I/O and has no clock. docs/dev/identity.md has the rules, and why they are safe.
package identity

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
)

// An Epoch is a time in which one host wrote the VM's disks, either alone or together with one
// secondary. It is the generation of the record in which it began, a dot, and a random part.
type Epoch string

// Generation grows along a history. It is 0 for "".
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

// Holder is a machine that has had the VM's disks.
type Holder struct {
	Machine
	Epoch Epoch `json:"epoch,omitempty"` // in which it had them last; "" with an earlier release
}

// History says from which writes a copy of the VM's disks descends. Its slices are never changed
// in place, because reports and saved notes share them.
type History struct {
	VM      string  `json:"vm,omitempty"`      // its ID, if that was known
	Epochs  []Epoch `json:"epochs,omitempty"`  // oldest first
	Dropped []Epoch `json:"dropped,omitempty"` // of other histories, which a person has overruled
	// GivenUp are the dropped epochs whose disks a person has named, so that they may be overwritten.
	GivenUp []Epoch `json:"given_up,omitempty"`
	Unheard Unheard `json:"unheard,omitempty"` // what the disks got after the newest epoch
	// Floor is the last generation in which an earlier release had the disks. Nothing is known of
	// the epochs until then, so they count as ancestors.
	Floor uint64 `json:"floor,omitempty"`
	// Doubted is the generation of the last epoch that began with images which may have been set
	// back. Disks with an older head may be the better ones, although they are ancestors.
	Doubted uint64 `json:"doubted,omitempty"`

	Holders  []Holder  `json:"hosts,omitempty"`
	Replaced []Machine `json:"replaced,omitempty"` // another installation has taken their name
}

// How many entries of each kind are kept. An epoch that is forgotten counts as parted.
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

// descendsFrom reports whether e is known to be an ancestor.
func (h *History) descendsFrom(e Epoch) bool {
	return e != "" && (slices.Contains(h.Epochs, e) || slices.ContainsFunc(h.Holders, func(o Holder) bool { return o.Epoch == e }))
}

// contains reports whether e is known to be an ancestor, or was overruled.
func (h *History) contains(e Epoch) bool { return h.descendsFrom(e) || slices.Contains(h.Dropped, e) }

func (h *History) isOfSameVM(o *History) bool { return h.VM == o.VM || h.VM == "" || o.VM == "" }

// covers reports whether these disks may take the place of those with the other history. That is no
// proof that the others are worthless: see [Judge]. The floor says nothing about the disks of another
// VM that had the same name.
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

// FindInstallation returns that of the machine which has had the disks under a name, or "".
func (h *History) FindInstallation(name string) string { return h.findHolder(name).Installation }

func (h *History) setHolder(o Holder) {
	if h.findHolder(o.Name) != o {
		others := slices.DeleteFunc(slices.Clone(h.Holders), func(was Holder) bool { return was.Name == o.Name })
		h.Holders = addMissing(others, maxHolders, o)
	}
}

// Equals reports whether two histories say the same.
func (h *History) Equals(o *History) bool {
	return h.VM == o.VM && h.Floor == o.Floor && h.Doubted == o.Doubted && h.Unheard == o.Unheard && slices.Equal(h.Epochs, o.Epochs) &&
		slices.Equal(h.Dropped, o.Dropped) && slices.Equal(h.GivenUp, o.GivenUp) && slices.Equal(h.Holders, o.Holders) && slices.Equal(h.Replaced, o.Replaced)
}

// addMissing returns the last limit entries of list and of those in more that are new and not zero.
func addMissing[T comparable](list []T, limit int, more ...T) []T {
	var zero T
	for _, x := range more {
		if x != zero && !slices.Contains(list, x) {
			list = append(slices.Clip(list), x)
		}
	}
	return list[max(len(list)-limit, 0):]
}

// Report is what a host tells the others about itself and its copy of the disks.
type Report struct {
	Installation string `json:"installation"`
	History
	Images *Images `json:"images,omitempty"` // nil with 0011e8a6, and without disks
	Heir   uint64  `json:"heir,omitempty"`   // see [Tracker.NoteHeir]
}

// Check reports why r cannot have come from colod. A nil report is that of an earlier release.
func (r *Report) Check() error {
	if r == nil {
		return nil
	}
	return errors.Join(checkToken(r.Installation), r.History.Check(), r.Images.check())
}

// Check reports why h cannot have come from colod.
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
