package api

import (
	"time"
)

// This file has the part of a VM's status that describes its disks. Each host has its own image of
// a disk. A new secondary gets a copy of the primary's images. If that copy would overwrite data
// that may exist nowhere else, the host renames its image and "keeps" it for a person to decide.

// DiskStatus is the condition of a VM's disks, and of their replication to the other host.
type DiskStatus struct {
	Out uint64 `json:"out"` // bytes from the primary's QEMU to the secondary's
	In  uint64 `json:"in"`  // bytes from the secondary's QEMU to the primary's
	// Writes that the primary's host has confirmed to the VM before the other host had them, since
	// the last copy of the disks.
	EarlyWrites uint64 `json:"early_writes,omitempty"`
	// Copy of the disks that is under way on the primary's host.
	Copying *DiskCopy `json:"copying,omitempty"`
	// The last copy of the disks from this host to another host, since colod started.
	Copied *DiskCopied `json:"copied,omitempty"`
	// The newest disk error that QEMU has reported on this host, since colod started.
	Fault *DiskFault `json:"fault,omitempty"`
	// Progress of a comparison of the disks on both hosts.
	Verifying *DiskCopy `json:"verifying,omitempty"`
	// Result of the last such comparison on this host.
	Verified *DisksVerified `json:"verified,omitempty"`
	// Which host's disks are damaged, and how; absent if no damage is known.
	Damaged string `json:"damaged,omitempty"`
	// Which hosts have disks with writes that the other hosts lack, and how to choose between them.
	Parted string `json:"parted,omitempty"`
	// A text that is present if the VM is shut down and only one host has its disks.
	OneCopy string `json:"one_copy,omitempty"`
	// Images that this host has renamed, because a copy would have overwritten them.
	Kept []KeptImage `json:"kept,omitempty"`
	// The other data of the VM that only this host may have.
	OnlyHere []KeptImage `json:"only_here,omitempty"`
}

// The kinds of a [KeptImage] that is not an image which waits for a person under its new name.
const (
	KeptFormer     = "former"     // renamed until a copy or a snapshot has arrived
	KeptDiffering  = "differing"  // at the disk's own path; it differs from another host's image
	KeptUnfinished = "unfinished" // at the disk's own path; a copy to it was interrupted
	KeptNewest     = "newest"     // an image or overlays on which the VM may last have run without a secondary
	KeptSnapshot   = "snapshot"   // a file or a directory of snapshots that no other host is known to have
	KeptBackups    = "backups"    // a directory of backups on the host's own storage
)

// KeptImage is a file that may hold data which the VM's present disk lacks. colod never deletes one
// that has no kind.
type KeptImage struct {
	// Absent under kept. Otherwise former, differing, unfinished, newest, snapshot or backups.
	Kind    string    `json:"kind,omitempty"`
	Host    string    `json:"host"`
	Disk    int       `json:"disk"`
	Path    string    `json:"path"`           // present path of the image
	Image   string    `json:"image"`          // path of the image before it was renamed
	Reason  string    `json:"reason"`         // why the image was kept
	Written time.Time `json:"written"`        // when the image was last changed
	Since   time.Time `json:"since,omitzero"` // when it was renamed, if that is known
}

// DiskCopied describes a completed copy of a VM's disks to the other host.
type DiskCopied struct {
	Bytes uint64 `json:"bytes"`   // bytes sent
	Took  int64  `json:"took_ms"` // milliseconds
	// Only the parts that had changed, or that differed, were copied.
	Changes  bool `json:"changes"`
	Compared bool `json:"compared"` // the disks were compared to find these parts
	// Only the regions that may have changed were compared; the full comparison follows in the
	// background.
	Partly bool `json:"partly,omitempty"`
	// Bytes of its disks that the primary's host has read to compare and to copy them; the other
	// host reads the compared part too.
	Read uint64 `json:"read_bytes,omitempty"`
}

// DiskCopy is the progress of copying or comparing a disk.
type DiskCopy struct {
	Disk    int   `json:"disk"`    // index of the disk
	Done    int64 `json:"done"`    // bytes
	Total   int64 `json:"total"`   // bytes; grows while the VM writes
	Changes bool  `json:"changes"` // only what has changed is copied
	// Nothing is copied yet, because both hosts are still finding out what differs.
	Comparing bool `json:"comparing,omitempty"`
	Pace
	// colod has begun this comparison itself. A request for a comparison takes its place.
	Background bool `json:"background,omitempty"`
}

// Pace is the speed of a long copy. The rate and the remaining time are absent while they are not
// known.
type Pace struct {
	Rate int64 `json:"rate,omitempty"` // bytes per second, over the last half minute
	// Seconds that the rest of the copy takes at the present rate.
	Left int64 `json:"left_s,omitempty"`
	// Seconds without progress, if there are ten or more; rate is then absent.
	Stalled int64 `json:"stalled_s,omitempty"`
}

// DiskFault is the newest disk error that QEMU has reported on this host.
type DiskFault struct {
	Disk  int       `json:"disk"`  // index of the disk; -1 if it is not known
	Write bool      `json:"write"` // true if a write failed, false if a read or a flush failed
	Text  string    `json:"text"`
	At    time.Time `json:"at"`
	// A text that says that the VM is paused because of the error, and how to resume it; absent if
	// the VM runs.
	Stopped string `json:"stopped,omitempty"`
}
