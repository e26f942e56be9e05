package images

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"colod/coordinator/api"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

// The inventory answers which data of a VM only this host may have, besides the VM's present disks.
// Whatever shows such data, deletes a VM or gives up a host asks it. It lists images that were
// renamed to make way for a copy (kept.go), images that differ from another host's or are
// unfinished copies, snapshots and backups.
//
// A Book has this host's record of each image of one VM (book.go). A record is Partial if a copy
// from another host has not filled the image yet.

// NoteDifference registers whether a comparison has found that the images here differ from another
// host's. It never waits.
func (b *Book) NoteDifference(differs bool) {
	b.kept.differs.Store(differs)
	b.kept.made.Store(0)
}

// NoteBackups registers the directory of the VM's backups. It never waits.
func (b *Book) NoteBackups(dir string) { b.kept.backups.Store(&dir) }

// ListInventory returns all that only this host may have.
func (b *Book) ListInventory() []api.KeptImage {
	b.kept.made.Store(time.Now().UnixNano())
	all := slices.Concat(b.listRenamed(), b.listInPlace(), b.listSnapshots(), b.listBackups())
	b.kept.all.Store(&all)
	return all
}

func (b *Book) describeItem(kind string, index int, path, why string) api.KeptImage {
	item := api.KeptImage{Kind: kind, Host: b.Host, Disk: index, Path: path, Image: b.Layout.Disks[index].Path, Reason: why}
	if modified := statFile(path).Modified; modified != 0 {
		item.Written = time.Unix(0, modified)
	}
	return item
}

// NoteNewest registers that the VM may last have run on the images here without a secondary. It is
// for a book of [OpenInventory]. While the host is in its site, the VM's status tells that.
func (b *Book) NoteNewest() { b.isNewest = true }

// listInPlace returns the images at the disks' own paths that differ from another host's, that have
// the VM's newest writes alone, or that an interrupted copy has left.
func (b *Book) listInPlace() (all []api.KeptImage) {
	b.mu.Lock()
	records, inUse := slices.Clone(b.note.Files), b.inUse
	b.mu.Unlock()
	differs := b.kept.differs.Load()
	for i, r := range records[:min(len(records), len(b.Layout.Disks))] {
		switch d := &b.Layout.Disks[i]; {
		case d.Kind != disk.Replicated, !r.Partial && !differs && !b.isNewest, !r.MayBe(statFile(d.Path)):
		case !r.Partial && !differs:
			all = append(all, b.describeItem(api.KeptNewest, i, d.Path, "it may have writes from a time without a secondary, which other hosts lack"))
		case !r.Partial:
			all = append(all, b.describeItem(api.KeptDiffering, i, d.Path, "it differs from another host's image, and colod cannot tell which of the two is damaged"))
		case !inUse && !d.IsEmpty():
			all = append(all, b.describeItem(api.KeptUnfinished, i, d.Path, "it is an unfinished copy, so use it only to rescue files"))
		}
	}
	return all
}

// listSnapshots returns the files of the snapshots that no other host is known to have.
func (b *Book) listSnapshots() (all []api.KeptImage) {
	known, _ := b.Layout.Saved() // the list has what could be read
	for _, s := range known {
		if s.Deleted || len(s.Nodes) > 0 {
			continue
		}
		files, _ := b.Layout.SavedFiles(&s) // none, if the snapshot is not complete here
		for i, path := range files {
			all = append(all, b.describeItem(api.KeptSnapshot, s.Parts()[i].Disk, path, "no other host is known to have snapshot "+s.Name))
		}
	}
	return all
}

// ListSnapshotPlaces returns the directories that have images of snapshots. The inventory leaves a
// snapshot out if another host has had it, its description is damaged, or its disk was removed.
// That is not enough for a host that is to be erased, because the other host may have been erased
// before. It is for a book of [OpenInventory].
func (b *Book) ListSnapshotPlaces() (all []api.KeptImage) {
	for _, r := range slices.Concat(b.note.Files, b.note.Removed) {
		dir := b.Layout.SavedPlace(&disk.Disk{Path: r.Path, Device: r.isDevice()})
		files, err := os.ReadDir(dir)
		isUnreadable := err != nil && !errors.Is(err, fs.ErrNotExist) // a disk without snapshots has no such directory
		hasImage := slices.ContainsFunc(files, func(f fs.DirEntry) bool { return filepath.Ext(f.Name()) != ".json" })
		if (hasImage || isUnreadable) && !slices.ContainsFunc(all, func(k api.KeptImage) bool { return k.Path == dir }) {
			all = append(all, api.KeptImage{Kind: api.KeptSnapshot, Host: b.Host, Disk: r.Disk, Path: dir, Image: r.Path,
				Reason: "the other hosts may lack some of these snapshots, so compare them with the files there"})
		}
	}
	if b.isUnread {
		all = append(all, api.KeptImage{Kind: api.KeptSnapshot, Host: b.Host, Path: b.Layout.Dir,
			Reason: "the record of the VM's images there cannot be read, so this list lacks those images and the snapshots beside them"})
	}
	return all
}

// listBackups returns the directory of the VM's backups, unless it is on a network share. It does
// not look at that directory, because a share may hang.
func (b *Book) listBackups() []api.KeptImage {
	dir := b.kept.backups.Load()
	if dir == nil {
		return nil
	}
	if mounts, _ := os.ReadFile("/proc/self/mountinfo"); isOnShare(string(mounts), *dir) {
		return nil
	}
	return []api.KeptImage{{Kind: api.KeptBackups, Host: b.Host, Path: *dir, Reason: "these backups are on the host's own storage"}}
}

// isOnShare reports whether a path is on a network file system, by the text of mountinfo (proc(5)).
func isOnShare(mounts, path string) bool {
	longest, kind := 0, ""
	for line := range strings.Lines(mounts) {
		mount, rest, _ := strings.Cut(line, " - ")
		fields := strings.Fields(mount)
		if len(fields) < 5 {
			continue
		}
		point := strings.TrimSuffix(strings.ReplaceAll(fields[4], `\040`, " "), "/") + "/"
		if strings.HasPrefix(path+"/", point) && len(point) >= longest {
			longest = len(point)
			kind, _, _ = strings.Cut(rest, " ")
		}
	}
	return slices.Contains([]string{"nfs", "nfs4", "cifs", "smb3", "ceph", "9p", "virtiofs", "autofs", "fuse.glusterfs", "fuse.sshfs", "fuse.rclone"}, kind)
}

// OpenInventory reads the records of a VM that no driver serves, only to list its inventory. If l
// has no disks, it gets those of the records.
func OpenInventory(l *disk.Layout, host string) *Book {
	b := &Book{Layout: l, Host: host}
	if err := statefile.Read(locateNote(l), noteKind, &b.note); err != nil {
		b.note, b.isUnread = note{}, !errors.Is(err, fs.ErrNotExist)
	}
	if len(l.Disks) == 0 {
		for _, r := range b.note.Files {
			l.Disks = append(l.Disks, disk.Disk{Path: r.Path, Kind: disk.Replicated, Device: r.isDevice()})
		}
	}
	return b
}

// FindBackups is [Book.NoteBackups] for the VM's directory below root, if that exists.
func (b *Book) FindBackups(root, vm string) {
	dir := filepath.Join(root, vm)
	if mounts, _ := os.ReadFile("/proc/self/mountinfo"); isOnShare(string(mounts), dir) {
		return // a share may hang
	}
	if _, err := os.Lstat(dir); root != "" && !errors.Is(err, fs.ErrNotExist) {
		b.NoteBackups(dir)
	}
}
