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
//
// The identities are part of the description, the data that all hosts of the site share. It maps
// paths of the form KIND/OWNER/NAME to values, and a Change is a set of writes to it
// (description.go).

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

func (c *Change) addMark(vm, value string) {
	c.put(marked, vm, strings.ToLower(rand.Text()), value)
}

func (c *Change) dropMarks(vm string) {
	for mark := range c.list(marked, vm) {
		c.drop(marked, vm, mark)
	}
}

// settleIdentities gives a mark to each VM that has none, and drops the marks of VMs that have left
// the site.
func (c *Change) settleIdentities() {
	vms := c.ListVMs()
	known := c.listOwners(nil, marked)
	for _, vm := range known {
		if !slices.Contains(vms, vm) {
			c.dropMarks(vm)
		}
	}
	for _, vm := range vms {
		switch {
		case slices.Contains(known, vm):
		case c.hadIdentity(vm):
			c.addMark(vm, followsDeleted)
		default:
			c.addMark(vm, "")
		}
	}
}

// hadIdentity reports whether a VM of this name has ever had a mark. Dropped marks count too.
func (d Description) hadIdentity(vm string) bool {
	for path := range d {
		if strings.HasPrefix(path, joinPath(marked, vm, "")) {
			return true
		}
	}
	return false
}

// RenewIdentity gives a new identity to the VM that is made under the name of a deleted one.
func (c *Change) RenewIdentity(vm string) {
	c.dropMarks(vm)
	c.addMark(vm, followsDeleted)
}

// InheritIdentity gives a restored VM the ID of the VM from which the backup was made.
func (c *Change) InheritIdentity(vm, id string) error {
	switch {
	case !slices.Contains(c.ListVMs(), vm):
		return refusef("the site has no VM %q", vm)
	case !idText().MatchString(id):
		return refusef("%q is not the ID of a VM", id)
	}
	c.addMark(vm, restoresPrefix+id)
	return nil
}

// listIdentities returns the identities by VM. The oldest mark is the ID, so that a host that joins
// later does not change the ID. A restored VM has the ID of its backup instead.
func (d Description) listIdentities() map[string]*vmid.VMIdentity {
	all := map[string]*vmid.VMIdentity{}
	for _, vm := range d.listOwners(nil, marked) {
		entry := func(mark string) Entry { return d[joinPath(marked, vm, mark)] }
		marks := sortKeys(d.list(marked, vm))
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
		all[vm] = v
	}
	return all
}

// Identity returns the identity of a VM, which the caller must not change. It is nil until this
// host has reached the witness, or another host that knows the identity. It never waits.
func (k *Keeper) Identity(vm string) *vmid.VMIdentity { return (*k.identities.Load())[vm] }
