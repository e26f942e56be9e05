package settings

import "colod/coordinator/api"

// Offer is what a host announces that shares the description of the site.
const Offer = "site"

// OfferDiskRemoval is announced by a host that knows the setting of a removed disk.
const OfferDiskRemoval = "disk-removal"

// OfferEntries is announced by a host that tries the entries of new VMs, fetches pending CDs, and knows
// added network cards and settings for one start.
const OfferEntries = "entries"

// OfferHosts is announced by a host that knows the members of the site.
const OfferHosts = "hosts"

// Exchange is what a host sends to another over their own link.
type Exchange struct {
	Shared
	Pair string `json:"pair,omitempty"`
	// Try asks whether the host could run Pair by this description, which it does not keep.
	Try Description `json:"try,omitempty"`
	// Fetches says that a host may lack CDs of Try, because it can get them from another one.
	Fetches bool `json:"fetches,omitempty"`
	// New asks whether the host could run a new VM with this entry. NewImages is the asker's OwnImages.
	New       string `json:"new,omitempty"`
	NewImages string `json:"new_images,omitempty"`
	// Proves also asks whether its QEMU can do COLO.
	Proves bool `json:"proves,omitempty"`
	// Thin says that Try may enlarge a disk beyond the free space.
	Thin bool `json:"thin,omitempty"`
	// Apply asks for an answer only when the host has applied what it can.
	Apply bool `json:"apply,omitempty"`
	// Records asks the host to write what it has to tell into the description first.
	Records bool `json:"records,omitempty"`
	// Joins asks a member to join the VMs that it lacks first, and to name those that it cannot carry.
	Joins bool `json:"joins,omitempty"`
	// ListsHeld asks for Exchanged.Held.
	ListsHeld bool `json:"lists_held,omitempty"`
	// Removed names a host that was just removed. The answer warns of what the host's file still says of it.
	Removed string `json:"removed,omitempty"`
	// Starts names a VM that is about to be started with what is applied, perhaps on this host.
	Starts string `json:"starts,omitempty"`
}

// Exchanged is the answer.
type Exchanged struct {
	Shared
	Host api.SiteHost `json:"host"`
	// Held has the VMs whose present disks the host has, each with the generation of its record.
	// It is nil if the host was not asked, or is of an earlier release.
	Held map[string]uint64 `json:"held"`
}
