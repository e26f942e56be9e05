package site

import (
	"cmp"
	"crypto/rand"
	"slices"
	"strings"

	"colod/internal/util/lazyre"
	"colod/internal/vmid"
)

// This file stores each VM's identity, which tells the VM from other VMs that have had its name.
// See "The identity of a VM" in docs/dev/site.md.

// marked is the kind vm/VM/MARK, where a mark is a random name. A VM's identity is a set of marks,
// and not a single entry. Hosts that have not met, or whose witness was restored, may each make a
// mark, and a backup may have either mark. A merge keeps both.
const marked = "vm"

// The values of a mark. An ordinary mark has an empty value.
const (
	followsDeleted = "follows"   // the VM replaces a deleted one with its name
	restoresPrefix = "restores " // followed by the ID of the VM whose backup was restored
)

var idText = lazyre.New(`^[a-z0-9]{8,64}$`)

func (c *Change) addMark(pair, value string) {
	c.put(marked, pair, strings.ToLower(rand.Text()), value)
}

func (c *Change) dropMarks(pair string) {
	for mark := range c.list(marked, pair) {
		c.drop(marked, pair, mark)
	}
}

// settleIdentities gives a mark to each VM that has none, and drops the marks of VMs that have left
// the site.
func (c *Change) settleIdentities() {
	pairs := c.ListPairs()
	known := c.listOwners(nil, marked)
	for _, pair := range known {
		if !slices.Contains(pairs, pair) {
			c.dropMarks(pair)
		}
	}
	for _, pair := range pairs {
		switch {
		case slices.Contains(known, pair):
		case c.hadIdentity(pair):
			c.addMark(pair, followsDeleted)
		default:
			c.addMark(pair, "")
		}
	}
}

// hadIdentity reports whether a VM of this name has ever had a mark. Dropped marks count too.
func (d Description) hadIdentity(pair string) bool {
	for path := range d {
		if strings.HasPrefix(path, joinPath(marked, pair, "")) {
			return true
		}
	}
	return false
}

// RenewIdentity gives a new identity to the VM that is made under the name of a deleted one.
func (c *Change) RenewIdentity(pair string) {
	c.dropMarks(pair)
	c.addMark(pair, followsDeleted)
}

// InheritIdentity gives a restored VM the ID of the VM from which the backup was made.
func (c *Change) InheritIdentity(pair, id string) error {
	switch {
	case !slices.Contains(c.ListPairs(), pair):
		return refusef("the site has no VM %q", pair)
	case !idText().MatchString(id):
		return refusef("%q is not the ID of a VM", id)
	}
	c.addMark(pair, restoresPrefix+id)
	return nil
}

// listIdentities returns the identities by VM. The oldest mark is the ID, so that a host that joins
// later does not change the ID. A restored VM has the ID of its backup instead.
func (d Description) listIdentities() map[string]*vmid.VMIdentity {
	all := map[string]*vmid.VMIdentity{}
	for _, pair := range d.listOwners(nil, marked) {
		entry := func(mark string) Entry { return d[joinPath(marked, pair, mark)] }
		marks := sortKeys(d.list(marked, pair))
		slices.SortStableFunc(marks, func(a, b string) int {
			return cmp.Or(entry(a).Time.Compare(entry(b).Time), compareEntries(entry(a), entry(b)))
		})
		v := &vmid.VMIdentity{ID: marks[0], Marks: marks}
		for _, mark := range marks {
			if id, is := strings.CutPrefix(entry(mark).Value, restoresPrefix); is {
				v.ID, v.Restored = id, entry(mark).Time
			}
		}
		if first := entry(marks[0]); first.Value == followsDeleted && v.Restored.IsZero() {
			v.Since = first.Time
		}
		all[pair] = v
	}
	return all
}

// Identity returns the identity of a VM, which the caller must not change. It is nil until this
// host has reached the witness, or another host that knows the identity. It never waits.
func (k *Keeper) Identity(pair string) *vmid.VMIdentity { return (*k.identities.Load())[pair] }
