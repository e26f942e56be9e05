// Package images keeps the record of each image that a host has of a VM. A copy from another host
// can overwrite or delete an image only through this package. Package storage calls it around each
// launch of QEMU and each copy.
//
// A record says which disk an image is, from which epochs it descends, and how the file was left.
// [identity.Judge] compares the records of two hosts. docs/dev/identity.md has the rules.
//
// The package uses these words:
//   - An epoch is an [identity.Epoch]: a time in which one host wrote the VM's disks, unprotected
//     or with one secondary. It is not the time between two checkpoints.
//   - An ancestor is an image from which the source of a copy descends, so it may be overwritten.
//   - A generation is the number by which epochs are ordered.
//   - A gap names epochs whose writes an image may lack.
//   - A doubt is a reason why a file may not be what its record describes.
//   - A former image is one that was renamed to PATH.former to make way for a copy.
//   - The ledger is [disk.Ledger], the host's note of an unfinished copy or takeover.
//   - The overlays hold what a secondary has written. A takeover commits them into the images.
//   - A host's history lists the epochs of its disks, and its "head" is the newest one. Its report
//     is what it sends to other hosts: that history and the records.
//   - A record is Open until colod has seen the end of the QEMU that has the image.
//   - A crosscheck compares an image's content with the source of a copy (crosscheck.go).
//   - A finding is the result of comparing one image file with its record (examine.go).
package images

import (
	"errors"
	"io/fs"
	"path/filepath"
	"reflect"
	"slices"
	"sync"
	"sync/atomic"

	"github.com/rs/zerolog"

	"colod/coordinator/pair/identity"
	"colod/internal/sys/procstat"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
	"colod/qmp/disk/activitylog"
)

// record is the record of one image. Its field Doubt keeps a doubt that the file itself no longer
// shows.
type record struct {
	File
	identity.Image
	Path  string `json:"path,omitempty"`
	Mount string `json:"mount,omitempty"` // the mount point of the file when a QEMU opened it
	// Partial says that a copy is about to fill the file, or has begun to. It then holds nothing
	// that its source did not have in the epoch PartOf, which is "" if no source has named one.
	Partial bool           `json:"partial,omitempty"`
	PartOf  identity.Epoch `json:"part_of,omitempty"`
	// Seal is the checksum of a block device as its last QEMU left it, see readSeal. Boot
	// identifies the host's boot in which that was.
	Seal       string          `json:"seal,omitempty"`
	Boot       string          `json:"boot,omitempty"`
	Crosscheck crosscheckState `json:"crosscheck,omitempty"`
}

// note has all records of a VM. STORED FORMAT: [Open] is its reader.
type note struct {
	Files []record `json:"files"` // by disk; nil if this host has never had the VM
	Ended bool     `json:"ended"` // there are records, and none of them is Open
	// Removed has the records of images that the VM no longer has, the newest first.
	Removed []record `json:"removed,omitempty"`
	// Overlaid repeats the ledger's mark Promoted: the VM has taken over here, so the overlays may
	// hold writes that the images lack. [Book.restoreTakeover] repairs the ledger from it.
	Overlaid bool `json:"overlaid,omitempty"`
	// Replaced is the generation before which the images lack the VM's writes, while this host has
	// no snapshot of the disks that a rollback has replaced (replaced.go). Otherwise it is 0.
	Replaced uint64 `json:"replaced,omitempty"`
	// Kept is only read. New reasons are stored beside the images (kept.go).
	Kept []keptNote `json:"kept,omitempty"`
}

const (
	noteKind   = "colod-images-1"
	maxRemoved = 32
)

// Options are what the records need from package storage.
type Options struct {
	Layout  *disk.Layout
	VM      string
	Host    string
	History identity.History // of this host, as it was saved
	// HadVM says that this host has served the VM, perhaps before it kept a note of the images.
	HadVM bool
	Log   zerolog.Logger

	Say     func(string)           // makes an event
	Publish func(*identity.Images) // is given each new report
	// WasChanged reports whether an image has changed after the last moment at which a QEMU that
	// colod did not see end may have written it.
	WasChanged func() bool
}

// Book has the records of a VM's images on this host. Its methods may be called on any goroutine,
// and may wait for the disk unless they say otherwise.
type Book struct {
	Options
	boot    string                          // of this host
	own     atomic.Pointer[identity.Report] // this host's report
	report  atomic.Pointer[identity.Images] // as published last
	damaged atomic.Pointer[string]          // the host whose images are damaged, or ""
	// shutDown says that the VM was shut down since a QEMU last opened the images.
	shutDown atomic.Bool
	kept     keptList
	isNewest bool // see NoteNewest
	isUnread bool // OpenInventory has found a damaged note

	mu       sync.Mutex
	note     note
	saved    *note             // what the note's file has; nil if that is not known
	inUse    bool              // a QEMU of this colod has the images
	labeled  identity.History  // the last history that the records have followed
	sound    []File            // the images that were as recorded when the present launch began
	terms    activitylog.Terms // of the crosscheck that follows the present launch, or nil
	vanished File              // the last image whose loss has made an event
	spare    []File            // the former images that are proven to be ancestors
	// spareFor is the source for which that is proven. isSpareHeld says that the spare images wait
	// for a snapshot of that host.
	spareFor    string
	isSpareHeld bool
}

func locateNote(l *disk.Layout) string { return filepath.Join(l.Dir, "files.json") }

// Open reads the records. If none can be read, nothing is known of the images.
func Open(o Options) *Book {
	b := &Book{Options: o, labeled: o.History}
	b.boot, _ = procstat.Boot() // without the boot's ID, no copy is made at all
	b.own.Store(&identity.Report{History: o.History})
	b.damaged.Store(new(string))
	head := o.History.Head()
	switch err := statefile.Read(locateNote(o.Layout), noteKind, &b.note); {
	case err == nil:
		b.saved = b.note.clone()
		// A note without paths has only the files. They count as those of the newest epoch.
		if len(b.note.Files) > 0 && b.note.Files[0].Path == "" {
			b.note.Files = b.note.Files[:min(len(b.note.Files), len(o.Layout.Disks))]
			for i := range b.note.Files {
				b.note.Files[i].Path, b.note.Files[i].Image = o.Layout.Disks[i].Path, identity.Image{Disk: i, Epoch: head, Open: !b.note.Ended}
			}
		}
	// The history shows that this host has had the VM, so the note was lost. Records without a file
	// make each image count as unknown.
	case head != "" && o.Layout.Replicates():
		b.Log.Warn().Err(err).Msg("the record of the images here is lost, so the next copy keeps the images that it replaces")
		b.note = note{}
		for i, d := range o.Layout.Disks {
			b.note.Files = append(b.note.Files, record{Path: d.Path, Disk: i, Epoch: head, Open: true})
		}
	// The VM was served here, but no note was written. The files that are here now are taken to
	// be its images.
	case errors.Is(err, fs.ErrNotExist) && o.HadVM:
		for i, f := range measureFiles(o.Layout) {
			b.note.Files = append(b.note.Files, record{File: f, Path: o.Layout.Disks[i].Path, Disk: i, Open: true})
		}
	default:
		b.note = note{}
	}
	b.restoreTakeover()
	b.Save()
	return b
}

// restoreTakeover notes a takeover in the ledger again, if the ledger was lost or set back. Without
// that note, a launch would drop the overlays, which hold confirmed writes until they are
// committed.
func (b *Book) restoreTakeover() {
	if ledger, err := b.Layout.Ledger(); err != nil && !errors.Is(err, disk.ErrLedger) || ledger.Promoted || !b.note.Overlaid {
		return
	}
	if isUncommitted, _ := b.Layout.Uncommitted(); isUncommitted {
		b.Log.Err(b.Layout.Promoting()).Msg("the ledger gets its lost note that the overlays are not in the images yet")
	}
}

func (n *note) clone() *note {
	c := *n
	c.Files, c.Removed, c.Kept = slices.Clone(n.Files), slices.Clone(n.Removed), slices.Clone(n.Kept)
	return &c
}

// NoteOwn registers this host's report, and never waits. The next change or [Book.Save] has the
// records follow its history.
func (b *Book) NoteOwn(r *identity.Report) { b.own.Store(r) }

// NoteDamage registers the host whose images are damaged, or "". It never waits.
func (b *Book) NoteDamage(host string) { b.damaged.Store(&host) }

// NoteShutdown registers that the ownership record has the VM's orderly end. It never waits.
func (b *Book) NoteShutdown() { b.shutDown.Store(true) }

// Report returns the records as they were published last, and never waits.
func (b *Book) Report() *identity.Images { return b.report.Load() }

// Save updates the records from the host's history, and saves and publishes them.
func (b *Book) Save() { b.change(func() {}) }

// change calls do, and saves and publishes the result. What cannot be saved still counts for as
// long as this colod runs. The file on the disk then describes older images, which is safe.
func (b *Book) change(do func()) {
	if !b.Layout.Replicates() {
		return
	}
	b.mu.Lock()
	defer b.mu.Unlock()
	b.followHistory()
	do()
	b.note.Ended = b.note.Files != nil && !slices.ContainsFunc(b.note.Files, func(r record) bool { return r.Open })
	if b.saved == nil || !reflect.DeepEqual(*b.saved, b.note) {
		b.saved = b.note.clone()
		if err := statefile.Write(locateNote(b.Layout), noteKind, b.note); err != nil {
			b.saved = nil
			b.Log.Warn().Err(err).Msg("cannot save the record of the images: the next copy may keep the images that it replaces")
		}
	}
	b.publish(b.examine())
}

// followHistory labels the images that a QEMU has open with the host's newest epoch. For example, a
// takeover begins a new epoch, and the records then say that the images have its writes.
//
// The new label also ends Copied and Over. These fields describe an image that a copy has filled
// while this host has not yet taken the history of the copy's source.
func (b *Book) followHistory() {
	h := &b.own.Load().History
	isNewEpoch := b.inUse && h.Head() != b.labeled.Head()
	for i := range b.note.Files {
		r := &b.note.Files[i]
		if isNewEpoch && h.Head() != "" {
			r.Epoch, r.Unheard, r.Copied, r.Over = h.Head(), h.Unheard, false, ""
		}
		// The pair machine may learn of QEMU's end last. So Unheard, the writes that no client saw,
		// follows the history also while no QEMU has the image open.
		if r.Epoch == h.Head() && h.Unheard != b.labeled.Unheard {
			r.Unheard = h.Unheard
		}
		// b.damaged names this host if its images are known to be damaged. Such an image may lack
		// writes of any earlier epoch, so its gap covers all of them.
		if b.inUse && *b.damaged.Load() == b.Host {
			r.AddGap(identity.Gap{Before: r.Epoch.Generation()})
		}
	}
	if isNewEpoch {
		g, _ := b.Layout.Ledger() // a ledger that cannot be read stops each start
		b.note.Overlaid = b.note.Overlaid || g.Promoted
	}
	b.labeled = *h
}

// publish gives Options.Publish the report for other hosts, if that has changed. Unusable is set if
// the ledger or a finding objects to a start from the images here (findWorth).
func (b *Book) publish(all []finding) {
	report := &identity.Images{Crosschecks: true, Damaged: *b.damaged.Load(), Unusable: b.findWorth(all).Lost != ""}
	for _, f := range all {
		if f.isReplicated() {
			image := f.describe()
			image.AddGap(identity.Gap{Before: b.note.Replaced})
			report.List = append(report.List, image)
		}
	}
	for _, r := range b.listRemoved(all) {
		r.Use = identity.Removed
		report.List = append(report.List, r.Image)
	}
	if !reflect.DeepEqual(report, b.report.Load()) {
		b.report.Store(report)
		b.Publish(report)
	}
}

// listRemoved returns the records that belong to none of the VM's present disks.
func (b *Book) listRemoved(all []finding) (removed []record) {
	for _, r := range slices.Concat(b.note.Files, b.note.Removed) {
		isPresent := func(f finding) bool { return f.disk.Path == r.Path || r.Is(f.now) || f.record.File == r.File }
		if r.Inode != 0 && !slices.ContainsFunc(all, isPresent) && len(removed) < maxRemoved {
			removed = append(removed, r)
		}
	}
	return removed
}

// CutDisks records that the VM has only its first n disks so far. The disks after them then count
// as added, and may be empty. That also holds if the VM had no disk before, or once had other disks
// in their places.
func (b *Book) CutDisks(n int) error {
	b.mu.Lock()
	defer b.mu.Unlock()
	if n > 0 && len(b.note.Files) <= n {
		return nil
	}
	b.note.Removed = slices.Concat(b.note.Files[n:], b.note.Removed)
	b.note.Files, b.saved = append([]record{}, b.note.Files[:n]...), nil
	return statefile.Write(locateNote(b.Layout), noteKind, b.note)
}
