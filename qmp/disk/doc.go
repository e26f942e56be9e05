// Package disk replicates the disks of a protected VM with what QEMU has for it (quorum,
// replication and NBD drivers), driven over QMP.
//
// On the primary every replicated disk is a quorum of one image, so that a second child, the other
// host's image behind NBD, can be added while the VM runs. On the secondary's host the image (the
// base) takes the primary's writes as they come. Two overlays keep the two copies apart: hidden
// holds what the primary has overwritten since the last checkpoint, and active holds what the
// secondary has written. A checkpoint empties both. A takeover commits them into the base while the
// VM runs.
//
// A session is one copy of the VM to a secondary, with the protection that follows. Bitmaps, logs
// and the ledger carry its name. A block node is one layer of a disk in QEMU, such as the quorum or
// an image, and the layers together are the block graph. layout.go names the nodes.
//
// The package is in three parts. Planning (layout.go, graph.go) is pure. The procedures (sync.go,
// secondary.go, leave.go, bitmap.go) send commands to one QEMU. What is kept on the host (image.go,
// overlay.go, ledger.go) is checked before a launch, so that an operator reads a cure and not a
// symptom. Stream (stream.go) carries the NBD connections between the hosts and is their fence.
//
// Where no bitmap knows what the other host's image lacks, the two hosts compare digests of blocks
// (blocks.go, compare.go), and QEMU is given a bitmap of what differs (differ.go). The primary's
// activity log (activity.go) limits that to the regions that may differ (changes.go).
//
// The invariant it keeps: a VM is never started from an image that is not the newest complete one
// as far as this host can know. An unfinished copy, an image that another host has left behind, and
// overlays that hold the newest data are told apart by the ledger, and refused or repaired.
package disk
