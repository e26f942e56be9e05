package images

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"colod/coordinator/api"
	"colod/internal/util/realpath"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

// An image that a copy must not overwrite is renamed to PATH.former, and later to its lasting name
// PATH.undamaged. Under the first name it is called a former image, and under the second a kept
// one. This file lists such images for the operator.
//
// A Book has this host's records of one VM's images (book.go). The inventory is the list of all
// data that only this host may have (inventory.go), and includes the renamed images.

// keptNote says why a file is kept. The file's name alone protects it, so this note may be lost.
type keptNote struct {
	File
	Reason string    `json:"reason"`
	Time   time.Time `json:"time"`
}

// The notes of an image's renamed files are stored beside them, in PATH.colod-kept. So they stay
// with the images if state_dir is lost, or the host leaves the site. STORED FORMAT: a list of
// keptNote, the newest first.
const (
	reasonsSuffix = ".colod-kept"
	reasonsKind   = "colod-kept-1"
	maxKeptNotes  = 64
)

func readReasons(image string) (all []keptNote) {
	if statefile.Read(image+reasonsSuffix, reasonsKind, &all) != nil {
		return nil
	}
	return all
}

// noteReason stores why a file is kept that was renamed from the path image.
func (b *Book) noteReason(image string, file File, why string) {
	b.kept.noting.Lock()
	defer b.kept.noting.Unlock()
	others := slices.DeleteFunc(readReasons(image), func(n keptNote) bool { return n.Is(file) })
	all := slices.Insert(others[:min(len(others), maxKeptNotes-1)], 0, keptNote{File: file, Reason: why, Time: time.Now()})
	if err := statefile.Write(image+reasonsSuffix, reasonsKind, all); err != nil {
		b.Log.Warn().Err(err).Msg("cannot save why an image is kept")
	}
}

// Kept is an image that was renamed to make way for a copy.
type Kept struct {
	api.KeptImage
	file     File
	isFormer bool // it has not got its lasting name yet
}

// keptList is the last inventory, and what is needed to make the next one.
type keptList struct {
	all  atomic.Pointer[[]api.KeptImage]
	made atomic.Int64 // when it was last made or begun, in ns since 1970

	isListing atomic.Bool // a status has asked for a new list
	noting    sync.Mutex  // held while the files with the reasons are used

	differs atomic.Bool            // see NoteDifference
	backups atomic.Pointer[string] // see NoteBackups
}

// keptAge is how long the list may show a file that somebody has deleted.
const keptAge = time.Second

// findKept looks for renamed images beside those of the VM, also beside those of removed disks.
func (b *Book) findKept() (all []Kept, err error) {
	b.mu.Lock()
	places, notes := slices.Concat(b.note.Files, b.note.Removed), slices.Clone(b.note.Kept)
	b.mu.Unlock()
	for i, d := range slices.Backward(b.Layout.Disks) {
		if d.Kind == disk.Replicated {
			places = slices.Insert(places, 0, record{Path: d.Path})
			places[0].Disk = i
		}
	}
	b.kept.noting.Lock()
	defer b.kept.noting.Unlock()
	seen := map[string]bool{"": true}
	for _, r := range places {
		if seen[r.Path] {
			continue
		}
		seen[r.Path] = true
		image := realpath.Resolve(r.Path)
		entries, unread := os.ReadDir(filepath.Dir(image))
		// Only errors at the paths of the present disks count. The records that were made for those
		// disks above have no inode, unlike the stored record of a file.
		if !errors.Is(unread, fs.ErrNotExist) && r.Inode == 0 {
			err = errors.Join(err, unread)
		}
		hasReasons := slices.ContainsFunc(entries, func(e fs.DirEntry) bool { return e.Name() == filepath.Base(image)+reasonsSuffix })
		if hasReasons {
			notes = append(readReasons(image), notes...)
		}
		found := len(all)
		for _, e := range entries {
			suffix, isBeside := strings.CutPrefix(e.Name(), filepath.Base(image)+".")
			// Accept PATH.former, PATH.undamaged and PATH.undamaged.ANYTHING.
			if kind, _, _ := strings.Cut(suffix, "."); !isBeside || suffix != "former" && kind != "undamaged" {
				continue
			}
			k := Kept{file: statFile(image + "." + suffix), isFormer: suffix == "former"}
			k.KeptImage = api.KeptImage{
				Host: b.Host, Disk: r.Disk, Path: image + "." + suffix, Image: image,
				Reason: "it may hold writes that exist nowhere else", Written: time.Unix(0, k.file.Modified),
			}
			if i := slices.IndexFunc(notes, func(n keptNote) bool { return n.Is(k.file) }); i >= 0 {
				k.Reason, k.Since = notes[i].Reason, notes[i].Time
			}
			all = append(all, k)
		}
		if hasReasons && unread == nil && len(all) == found {
			_ = os.Remove(image + reasonsSuffix) // the next list tries again
		}
	}
	return all, err
}

// listRenamed returns the kept and the former images.
func (b *Book) listRenamed() (all []api.KeptImage) {
	found, _ := b.findKept() // the list has what could be read
	b.mu.Lock()
	defer b.mu.Unlock()
	for _, k := range found {
		// b.spare lists the former images that are proven to be earlier states of the disk that is
		// being copied here. Such an image is deleted after the copy, and needs no decision.
		if k.isFormer && slices.ContainsFunc(b.spare, k.file.Is) {
			k.Kind = api.KeptFormer
		}
		all = append(all, k.KeptImage)
	}
	return all
}

// ListKept returns the images that are kept for a person to decide on.
func (b *Book) ListKept() []api.KeptImage {
	kept, _ := SplitKept(b.ListInventory())
	return kept
}

// SplitKept divides an inventory into the kept images and the rest.
func SplitKept(inventory []api.KeptImage) (kept, rest []api.KeptImage) {
	for _, k := range inventory {
		if k.Kind == "" {
			kept = append(kept, k)
		} else {
			rest = append(rest, k)
		}
	}
	return kept, rest
}

// keptWait bounds how long a status waits for storage that may hang.
const keptWait = 100 * time.Millisecond

// PeekKept is ListInventory for a status, which gets the last list if the storage is slow. start runs
// a function on a goroutine of its own.
func (b *Book) PeekKept(start func(func())) []api.KeptImage {
	if made := b.kept.made.Load(); time.Since(time.Unix(0, made)).Abs() > keptAge && b.kept.isListing.CompareAndSwap(false, true) {
		done := make(chan struct{})
		start(func() {
			defer close(done)
			defer b.kept.isListing.Store(false)
			b.ListInventory()
		})
		select {
		case <-done:
		case <-time.After(keptWait):
		}
	}
	if all := b.kept.all.Load(); all != nil {
		return *all
	}
	return nil
}
