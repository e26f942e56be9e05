package settings

import (
	"cmp"
	"crypto/rand"
	"slices"
	"strings"

	"colod/internal/util/lazyre"
	"colod/internal/vmid"
)

// A VM's identity is a set of entries vm/PAIR/MARK, and not one entry. Hosts that have not met, or
// whose witness was restored, may each make a mark, and a backup may have either. A merge keeps both.
const marked = "vm"

// The values of a mark. An ordinary one has none.
const (
	followsDeleted = "follows"   // the VM replaces a deleted one with its name
	restoresPrefix = "restores " // and the ID of the VM whose backup it was made from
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

// settleIdentities gives each VM an identity, and ends that of a VM which has left the site.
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

// InheritIdentity gives a VM the ID of the one whose backup it was restored from.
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

// listIdentities returns the identities by pair. The oldest mark is the ID, so a host that joins
// does not change it.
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

// Identity returns that of a VM, which the caller must not change. It is nil until this host has
// reached the witness or another host that knows it. It never waits.
func (k *Keeper) Identity(pair string) *vmid.VMIdentity { return (*k.identities.Load())[pair] }
