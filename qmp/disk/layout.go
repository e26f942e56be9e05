package disk

import (
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"

	"colod/qmp"
)

// This file describes a VM's disks on one host, and names the block nodes that QEMU has for them.
// The ledger is this host's file on the state of its images (ledger.go). A quorum is a block node
// that sends each write to all its children, which are the images of both hosts.

// Kind says how a disk reaches the other host.
type Kind string

// The kinds of disks.
const (
	// Replicated: each host has an image of its own; the primary's writes go to both.
	Replicated Kind = "replicated"
	// Shared: both hosts see the same image, and the VM may only read it. A shared disk that the VM
	// writes cannot be kept right: the secondary writes too, ahead or behind, and what the primary
	// wrote since the last checkpoint would have to be taken back at a takeover.
	Shared Kind = "shared"
)

// Formats of images.
const (
	Raw   = "raw"
	QCOW2 = "qcow2"
)

// MaxDisks bounds a layout: PCI slots of a pc machine, without those that it uses itself.
const MaxDisks = 16

// Disk is one disk of the VM on this host.
type Disk struct {
	Path   string // absolute path of an image file or of a block device
	Format string // Raw or QCOW2
	Size   int64  // virtual size in bytes, a multiple of 512; a running VM's disk may be smaller, see [Layout.Enlarge]
	Kind   Kind
	Device bool // Path is a block device; looked at again by [Layout.Check]
	// FreeZeros makes holes in the images of both hosts where the VM writes zeros.
	FreeZeros bool
	// Serial and WWN are what the VM knows the disk by; "" for none. Neither has a comma.
	Serial, WWN string
}

// Bus is what the VM's disks are connected to.
type Bus string

const (
	Virtio Bus = "virtio" // the default
	SCSI   Bus = "scsi"   // trimmed blocks become holes in the images of both hosts, unlike with Virtio
	IDE    Bus = "ide"    // for VMs without virtio drivers; machine pc only
)

// MaxIDE is how many disks a VM may have with [IDE].
const MaxIDE = 4

// Layout is all disks of a VM, in the order in which it sees them, with the place of this host's
// overlays and of the ledger.
type Layout struct {
	Disks []Disk
	Dir   string // directory that belongs to this VM alone; made if it is absent
	Bus   Bus
	// VariablesPath is the file of the VM's UEFI variables; "" if it has none.
	VariablesPath string
	// Private are files of others, which no image here may be based on.
	Private []string
	// Backing lists the backing files that the images may have.
	Backing qmp.BackingList
	// IsForeign, if set, reports whether a snapshot is of an earlier VM with this name.
	IsForeign func(*Saved) bool

	mu      sync.Mutex             // held while the ledger is changed
	unsaved atomic.Pointer[Ledger] // counts in place of the file, which could not be written; nil: the file counts

	overlaid atomic.Uint32 // a bit for each disk whose overlays were in use at the last look

	isRecommitSlow atomic.Bool // [Layout.Recommit] has run out of time since the takeover

	server atomic.Pointer[string] // socket of the NBD server of a primary's QEMU; set by FlushPrimary

	now [MaxDisks]atomic.Int64 // sizes of the running VM's disks; 0: the size in Disks

	interrupted string // what Ledger.Copying was before the last BeginCopy; under mu
	// FollowsCD puts the disks into the boot order behind a CD. OVMF deletes the boot entries of
	// devices that an order leaves out.
	FollowsCD bool
}

// size is the size of disk i in the running VM.
func (l *Layout) size(i int) int64 { return cmp.Or(l.now[i].Load(), l.Disks[i].Size) }

// Empty reports whether the VM has no disks.
func (l *Layout) Empty() bool { return l == nil || len(l.Disks) == 0 }

// Replicates reports whether any disk is replicated.
func (l *Layout) Replicates() bool { return len(l.replicated()) > 0 }

// replicated returns the indices of replicated disks.
func (l *Layout) replicated() (idx []int) {
	if l == nil {
		return nil
	}
	for i := range l.Disks {
		if l.Disks[i].Kind == Replicated {
			idx = append(idx, i)
		}
	}
	return idx
}

// Validate checks what can be known without looking at the host.
func (l *Layout) Validate() error {
	var errs []error
	seen := map[string]int{}
	if len(l.Disks) > MaxDisks {
		errs = append(errs, fmt.Errorf("%d disks: at most %d are possible", len(l.Disks), MaxDisks))
	}
	if l.Replicates() && !filepath.IsAbs(l.Dir) {
		errs = append(errs, fmt.Errorf("directory of the overlays %q: want an absolute path", l.Dir))
	}
	for i, d := range l.Disks {
		bad := func(format string, a ...any) {
			errs = append(errs, fmt.Errorf("disk %d (%s): %w", i, d.Path, fmt.Errorf(format, a...)))
		}
		if !filepath.IsAbs(d.Path) || strings.ContainsAny(d.Path, "\n\x00") {
			bad("want an absolute path")
		}
		if d.Format != Raw && d.Format != QCOW2 {
			bad("format %q: want %s or %s", d.Format, Raw, QCOW2)
		}
		if d.Size < 1<<20 || d.Size%512 != 0 {
			bad("size %d bytes: want a multiple of 512, at least 1 MiB", d.Size)
		}
		if d.Kind != Replicated && d.Kind != Shared {
			bad("kind %q: want %s or %s", d.Kind, Replicated, Shared)
		}
		if first, dup := seen[filepath.Clean(d.Path)]; dup {
			bad("it is also the path of disk %d", first)
		}
		seen[filepath.Clean(d.Path)] = i
	}
	return errors.Join(errs...)
}

// Fingerprint is what the two hosts must have alike, in one line.
func (l *Layout) Fingerprint() string {
	var b strings.Builder
	if l.Bus != Virtio && l.Bus != "" {
		b.WriteString(string(l.Bus) + ";")
	}
	for i := range l.Disks {
		fmt.Fprintf(&b, "%s/%s/%d;", l.Disks[i].Kind, l.Disks[i].Format, l.Disks[i].Size)
	}
	return b.String()
}

// Names of block nodes, jobs and exports; i is the disk's index. QEMU allows 31 characters for a
// block node.
func nodeDisk(i int) string   { return fmt.Sprintf("colod-disk%d", i) }   // the quorum, what the VM's device is on
func nodeBase(i int) string   { return fmt.Sprintf("colod-base%d", i) }   // the image
func nodeTop(i int) string    { return fmt.Sprintf("colod-top%d", i) }    // the replication driver of a secondary
func nodeActive(i int) string { return fmt.Sprintf("colod-active%d", i) } // overlay of the secondary's own writes
func nodeHidden(i int) string { return fmt.Sprintf("colod-hidden%d", i) } // overlay of what the primary overwrote
func nodeOffer(i int) string  { return fmt.Sprintf("colod-offer%d", i) }  // above a secondary's image, for the other host's writes
func nodeRemote(i int) string { return fmt.Sprintf("colod-remote%d", i) } // the quorum's second child: see replica.go
func nodeMirror(i int) string { return fmt.Sprintf("colod-mirror%d", i) } // the other host's image, as the copy's target
func nodeDelta(i int) string  { return fmt.Sprintf("colod-delta%d", i) }  // the other host's image, as the target of a copy of changes
func nodeMarks(i int) string  { return fmt.Sprintf("colod-marks%d", i) }  // of a comparison: what differs is written there
func nodeCopied(i int) string { return fmt.Sprintf("colod-copied%d", i) } // filter of the copy, above the quorum
func nodeSaved(i int) string  { return fmt.Sprintf("colod-saved%d", i) }  // filter of the copy of what changed, above the image
func nodeHeld(i int) string   { return fmt.Sprintf("colod-held%d", i) }   // what the VM's device is on while its disk is enlarged
func nodeFront(i int) string  { return fmt.Sprintf("colod-front%d", i) }  // of a snapshot: what the VM's device is on
func nodeFilter(i int) string { return fmt.Sprintf("colod-filter%d", i) } // below it: keeps what is overwritten
func nodeKept(i int) string   { return fmt.Sprintf("colod-kept%d", i) }   // where that is kept
func nodeThen(i int) string   { return fmt.Sprintf("colod-then%d", i) }   // the disk as it was at the snapshot
func jobCopy(i int) string    { return fmt.Sprintf("colod-copy%d", i) }
func jobDelta(i int) string   { return fmt.Sprintf("colod-changed%d", i) }
func exportName(i int) string { return fmt.Sprintf("disk%d", i) }
func exportBase(i int) string { return fmt.Sprintf("base%d", i) }
func deviceName(i int) string { return fmt.Sprintf("disk%d", i) }

const snapshotPrefix = "colod-then-"

func snapshotExport(i int) string { return snapshotPrefix + exportName(i) }
func devicePath(i int) string     { return "/machine/peripheral/" + deviceName(i) }
