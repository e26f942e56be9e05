// Package vmid is the identity of a VM. A name does not identify a VM: other sites use the same
// names, and the name of a deleted VM is used again.
package vmid

import (
	"slices"
	"time"
)

// VMIdentity tells a VM from all others, also from those with its name.
type VMIdentity struct {
	// ID is random. It is the same on all hosts, and a VM that is restored under its name keeps it.
	ID string `json:"id"`
	// Marks are the random names that this site has given the VM. Usually ID is the only one. Hosts
	// that have not met yet each make a mark, and a restored VM has no mark of the site that it
	// came from.
	Marks []string `json:"marks"`
	// Since is when the VM replaced a deleted VM with its name. What is older is not this VM's.
	Since time.Time `json:"since,omitzero"`
	// Restored is when this site got the VM from a backup.
	Restored time.Time `json:"restored,omitzero"`
}

// String returns the ID, or "" for nil, which stands for an identity that is not known.
func (v *VMIdentity) String() string {
	if v == nil {
		return ""
	}
	return v.ID
}

// Has reports whether id is the VM's ID, or was at an earlier time.
func (v *VMIdentity) Has(id string) bool {
	return v != nil && id != "" && (id == v.ID || slices.Contains(v.Marks, id))
}

// IsSameVM reports whether both are one VM, or one was restored from the other.
func (v *VMIdentity) IsSameVM(other *VMIdentity) bool {
	return v != nil && other != nil && (v.Has(other.ID) || slices.ContainsFunc(other.Marks, v.Has))
}

// IsSameInstance reports whether both are one VM at one site. A restored VM and its original are
// not, because both may be running.
func (v *VMIdentity) IsSameInstance(other *VMIdentity) bool {
	return v != nil && other != nil && slices.ContainsFunc(other.Marks, func(mark string) bool { return slices.Contains(v.Marks, mark) })
}

// Disowns reports whether something that is kept by the VM's name is known to be another VM's.
// id is the ID that was stored with it. If it was stored without one, its time decides.
func (v *VMIdentity) Disowns(id string, made time.Time) bool {
	switch {
	case v == nil:
		return false
	case id == "":
		return made.Before(v.Since)
	}
	return !v.Has(id)
}
