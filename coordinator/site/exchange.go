package site

import "colod/coordinator/api"

// This file has the request and the answer with which two hosts exchange their descriptions.
// Package roster sends them.
//
// The description is the data that all hosts of the site share (description.go). A "draft" is a
// description with a change that the witness has not confirmed. An entry is a VM's configuration. A
// member is a host that is to serve every VM, and it "joins" a VM by writing its own entry of that
// VM (hosts.go).

// Exchange is the request that a host sends to another host over their own link. It always has the
// sender's description. The other fields ask the receiver to do something more.
type Exchange struct {
	Shared
	VM string `json:"pair,omitempty"`
	// Try asks whether the receiver could run the VM that the field VM names with this draft of
	// the description. The receiver does not keep the draft.
	Try Description `json:"try,omitempty"`
	// Fetches says that the receiver may lack CD images of Try, because it can get them from
	// another host.
	Fetches bool `json:"fetches,omitempty"`
	// New asks whether the host could run a new VM with this entry. NewImages is the sender's
	// OwnImages.
	New       string `json:"new,omitempty"`
	NewImages string `json:"new_images,omitempty"`
	// Proves also asks whether the receiver's QEMU can do COLO.
	Proves bool `json:"proves,omitempty"`
	// Thin says that Try may enlarge a disk beyond the free space.
	Thin bool `json:"thin,omitempty"`
	// Apply asks for an answer only when the host has applied what it can.
	Apply bool `json:"apply,omitempty"`
	// Records asks the receiver to record its file in the description first: see Host.Record.
	Records bool `json:"records,omitempty"`
	// Joins asks a member to first join the VMs that it lacks, and to name those that it cannot
	// run.
	Joins bool `json:"joins,omitempty"`
	// ListsHeld asks for Exchanged.Held.
	ListsHeld bool `json:"lists_held,omitempty"`
	// Removed names a host that was just removed. The answer warns of what the host's file still
	// says of it.
	Removed string `json:"removed,omitempty"`
	// Starts names a VM that is about to be started with what is applied, perhaps on this host.
	Starts string `json:"starts,omitempty"`
}

// Exchanged is the answer to an Exchange. It has the receiver's description.
type Exchanged struct {
	Shared
	Host api.SiteHost `json:"host"`
	// Held has the VMs whose present disks the host has, each with the generation of its ownership
	// record. It is nil if the host was not asked.
	Held map[string]uint64 `json:"held"`
}
