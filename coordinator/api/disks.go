package api

import (
	"time"
)

// DiskStatus is how the disks are, and how replicated ones are carried to the other node.
type DiskStatus struct {
	Out     uint64    `json:"out"`               // bytes from the speaker's QEMU to the other one
	In      uint64    `json:"in"`                // bytes back
	Copying *DiskCopy `json:"copying,omitempty"` // under way on the speaker's node
	// Copied is the last copy from this node to another one, since colod started.
	Copied *DiskCopied `json:"copied,omitempty"`
	Fault  *DiskFault  `json:"fault,omitempty"` // the newest that QEMU here told of, since colod started
	// Verifying is how far a comparison of both nodes' disks is, and Verified what the last one on
	// this node has found.
	Verifying *DiskCopy      `json:"verifying,omitempty"`
	Verified  *DisksVerified `json:"verified,omitempty"`
	// Damaged says which node's disks are damaged, and how; "" if nothing is known of it.
	Damaged string `json:"damaged,omitempty"`
	// Parted says which hosts have disks with writes that the others lack, and how to choose
	// between them.
	Parted string `json:"parted,omitempty"`
	// OneCopy says that only one host has the disks of a VM that is shut down.
	OneCopy string `json:"one_copy,omitempty"`
	// Kept are the images that this node has renamed, because a copy would have overwritten them.
	Kept []KeptImage `json:"kept,omitempty"`
}

// KeptImage is an image that may hold data which the VM's present disk lacks. colod never deletes
// it.
type KeptImage struct {
	Host    string    `json:"host"`
	Disk    int       `json:"disk"`
	Path    string    `json:"path"`
	Image   string    `json:"image"` // the path that it had
	Reason  string    `json:"reason"`
	Written time.Time `json:"written"`        // when it was changed last
	Since   time.Time `json:"since,omitzero"` // when it was renamed, if that is known
}

// DiskCopied is what it took to make the other node's disks equal.
type DiskCopied struct {
	Bytes    uint64 `json:"bytes"`    // sent
	Took     int64  `json:"took_ms"`  // milliseconds
	Changes  bool   `json:"changes"`  // only what had changed, or differed
	Compared bool   `json:"compared"` // the disks were compared to find that out
	// Partly says that only the regions were compared that may have changed. The full comparison
	// follows in the background.
	Partly bool `json:"partly,omitempty"`
	// Read is how much of its disks the primary's node has read to compare and to copy them, in
	// bytes. The other node reads the compared part too.
	Read uint64 `json:"read_bytes,omitempty"`
}

// DiskCopy is how far the copy of a disk is.
type DiskCopy struct {
	Disk    int   `json:"disk"`    // its index
	Done    int64 `json:"done"`    // bytes
	Total   int64 `json:"total"`   // bytes; grows while the guest writes
	Changes bool  `json:"changes"` // only what has changed is copied
	// Comparing says that nothing is copied yet: both nodes find out what differs.
	Comparing bool `json:"comparing,omitempty"`
	Pace
}

// Pace is how fast a long copy is. Both are absent while they are not known.
type Pace struct {
	Rate    int64 `json:"rate,omitempty"`      // bytes per second, over the last half minute
	Left    int64 `json:"left_s,omitempty"`    // seconds that the rest takes at that rate
	Stalled int64 `json:"stalled_s,omitempty"` // seconds without progress, if they are ten or more; then there is no rate
}

// DiskFault is the newest error of a disk that QEMU on this node has told of.
type DiskFault struct {
	Disk  int       `json:"disk"`  // its index; -1 if it is not known
	Write bool      `json:"write"` // else a read or a flush
	Text  string    `json:"text"`
	At    time.Time `json:"at"`
	// Stopped says that the guest stands still because of it, and what lets it go on; "" = it runs.
	Stopped string `json:"stopped,omitempty"`
}
