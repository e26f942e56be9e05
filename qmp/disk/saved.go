package disk

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/util/atomicfile"
	"colod/internal/vmid"
)

// A saved snapshot is what the replicated disks of a VM held at one moment, in whole images of
// their own: PATH.snapshots/NAME.qcow2 for the disk at PATH. They need no other file. A small file
// in the layout's directory describes them. It is written before the images get their names: so
// every image with its final name belongs to a snapshot that is listed and can be deleted, even if
// only some of its images are there.

// SavedFormat is the version of a snapshot's description.
const SavedFormat = 1

// Saved describes a saved snapshot.
type Saved struct {
	Format int          `json:"format"` // SavedFormat
	ID     string       `json:"id"`     // the same on all hosts
	Name   string       `json:"name"`
	Time   time.Time    `json:"time"`           // the moment that the disks show
	Frozen bool         `json:"frozen"`         // the VM's file systems were frozen at that time
	Note   string       `json:"note,omitempty"` // why they were not frozen
	Disks  []SavedDisk  `json:"disks"`
	Memory *SavedMemory `json:"memory,omitempty"` // of the same moment; nil: it was not saved
	Nodes  []string     `json:"nodes,omitempty"`  // other hosts that have the snapshot, as far as is known here
	VM     string       `json:"vm,omitempty"`     // ID of the VM; without it, Time tells which VM the snapshot belongs to
	// Deleted: it is only known that it was deleted, for hosts that do not know it yet.
	Deleted bool `json:"deleted,omitempty"`
}

// SavedDisk is one disk of a saved snapshot.
type SavedDisk struct {
	Disk   int    `json:"disk"`            // its place in the layout
	Format string `json:"format"`          // of its image
	Size   int64  `json:"size"`            // in bytes, as the VM sees it
	Bytes  int64  `json:"bytes"`           // the space that its image takes
	Image  string `json:"image,omitempty"` // file name of the disk, which finds it when its place has changed
}

// Memory is the format of the file with the memory of a snapshot.
const Memory = "memory"

// SavedMemory is the VM's memory, with its devices' state. Its file is beside the image of a disk.
type SavedMemory struct {
	SavedDisk
	VM json.RawMessage `json:"guest"` // describes the QEMU that can resume with the memory, in the caller's own format
}

// Parts are the snapshot's disks and its memory, each of which has a file.
func (s *Saved) Parts() []*SavedDisk {
	var all []*SavedDisk
	for i := range s.Disks {
		all = append(all, &s.Disks[i])
	}
	if s.Memory != nil {
		all = append(all, &s.Memory.SavedDisk)
	}
	return all
}

var savedName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{0,62}$`)

// ErrNoSaved: there is no snapshot of that name.
var ErrNoSaved = errors.New("there is no such snapshot")

func (l *Layout) savedDir() string { return filepath.Join(l.Dir, "snapshots") }

// Saved returns the snapshots that are known here, the oldest first, also those that were deleted.
// Snapshots with a damaged description are left out, and so are copied from the other host again.
func (l *Layout) Saved() ([]Saved, error) {
	return l.ListSaved(func(error) {})
}

// ListSaved is Saved, and calls damaged for each description that cannot be used.
func (l *Layout) ListSaved(damaged func(error)) ([]Saved, error) {
	files, err := os.ReadDir(l.savedDir())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	} else if err != nil {
		return nil, fmt.Errorf("list snapshots: %w", err)
	}
	var all []Saved
	for _, f := range files {
		if filepath.Ext(f.Name()) != ".json" || strings.HasPrefix(f.Name(), ".") {
			continue
		}
		path := filepath.Join(l.savedDir(), f.Name())
		b, err := os.ReadFile(path)
		var s Saved
		if err == nil {
			err = json.Unmarshal(b, &s)
		}
		if err == nil {
			err = l.ValidSaved(&s)
		}
		if err != nil {
			damaged(fmt.Errorf("read the snapshot described by %s: %w", path, err))
			continue
		}
		l.followDisks(&s)
		if _, absent := l.SavedFiles(&s); absent != nil && l.IsForeign != nil && l.IsForeign(&s) {
			continue // its images are beside those of the deleted VM
		}
		all = append(all, s)
	}
	slices.SortFunc(all, func(a, b Saved) int { return cmp.Or(a.Time.Compare(b.Time), cmp.Compare(a.Name, b.Name)) })
	return all, nil
}

// followDisks gives the parts of a snapshot the places that their disks have now, and leaves out
// the parts of disks that were removed. Their images stay beside the image of such a disk.
func (l *Layout) followDisks(s *Saved) {
	var then [MaxDisks]string
	for _, d := range s.Disks {
		then[d.Disk] = d.Image
	}
	var now []string
	for i := range l.Disks {
		now = append(now, l.Disks[i].Path)
	}
	var left []SavedDisk
	for _, d := range s.Disks {
		if d.Disk = vmid.FindDisk(then[:], d.Disk, now); d.Disk >= 0 {
			left = append(left, d)
		}
	}
	if left == nil { // the snapshot stays listed, and can be deleted
		return
	}
	if s.Disks = left; s.Memory != nil {
		if s.Memory.Disk = vmid.FindDisk(then[:], s.Memory.Disk, now); s.Memory.Disk < 0 {
			s.Memory = nil
		}
	}
}

// ValidSaved refuses a description that leads to files other than a snapshot's.
func (l *Layout) ValidSaved(s *Saved) error {
	if s.Format != SavedFormat || !savedName.MatchString(s.Name) || !savedName.MatchString(s.ID) {
		return fmt.Errorf("format %d, name %q, ID %q: this colod cannot read that", s.Format, s.Name, s.ID)
	}
	for i, d := range s.Parts() {
		known := d.Format == Raw || d.Format == QCOW2
		if i == len(s.Disks) {
			known = d.Format == Memory
		}
		if d.Disk < 0 || d.Disk >= MaxDisks || !known || d.Size < 0 {
			return fmt.Errorf("disk %d of format %q: this colod cannot read that", d.Disk, d.Format)
		}
	}
	return nil
}

// Replaced reports whether a rollback has made a snapshot here of which no other host has a copy,
// as far as is known.
func (l *Layout) Replaced() bool {
	all, _ := l.Saved()
	return slices.ContainsFunc(all, func(s Saved) bool {
		return !s.Deleted && len(s.Nodes) == 0 && strings.HasPrefix(s.Name, ReplacedPrefix)
	})
}

// ReplacedPrefix begins the names of the snapshots that a rollback has made.
const ReplacedPrefix = "replaced-"

// Find returns the snapshot of that name.
func (l *Layout) Find(name string) (*Saved, error) {
	all, err := l.Saved()
	if err != nil {
		return nil, err
	}
	var names []string
	for i := range all {
		switch {
		case all[i].Deleted:
		case all[i].Name == name:
			return &all[i], nil
		default:
			names = append(names, all[i].Name)
		}
	}
	return nil, fmt.Errorf("%w: %q; there are %d others: %s", ErrNoSaved, name, len(names), strings.Join(names, ", "))
}

// MayBeNamed says why a new snapshot cannot have a name.
func (l *Layout) MayBeNamed(name string) error {
	if !savedName.MatchString(name) {
		return fmt.Errorf("%q cannot be the name of a snapshot: it may have up to 63 letters, digits, dots, hyphens and underscores, "+
			"and begins with a letter or digit", name)
	}
	switch _, err := l.Find(name); {
	case err == nil:
		return fmt.Errorf("there is a snapshot %s already: choose another name, or delete it", name)
	case !errors.Is(err, ErrNoSaved):
		return err
	}
	for _, i := range l.replicated() {
		for _, format := range []string{QCOW2, Raw} {
			path := l.savedFile(name, &SavedDisk{Disk: i, Format: format})
			if _, err := os.Lstat(path); err == nil {
				return fmt.Errorf("%s exists, but its description is damaged or missing: choose another name", path)
			}
		}
	}
	return nil
}

// savedFile is where a snapshot's image of a disk is.
func (l *Layout) savedFile(name string, d *SavedDisk) string {
	of := &l.Disks[d.Disk]
	if of.Device {
		return filepath.Join(l.SavedPlace(of), fmt.Sprintf("%s-disk%d.%s", name, d.Disk, d.Format))
	}
	return filepath.Join(l.SavedPlace(of), name+"."+d.Format)
}

// SavedPlace returns the directory that has the images of a disk's snapshots.
func (l *Layout) SavedPlace(d *Disk) string {
	if !d.Device {
		return d.place() + ".snapshots"
	}
	return l.savedDir()
}

// place is the image file itself, where the path is a link to it. The file need not be there.
func (d *Disk) place() string {
	path := d.Path
	for range 40 { // the most links that Linux follows
		if real, err := filepath.EvalSymlinks(path); err == nil {
			return real
		}
		to, err := os.Readlink(path)
		if err != nil {
			break
		}
		if !filepath.IsAbs(to) {
			to = filepath.Join(filepath.Dir(path), to)
		}
		path = to
	}
	return path
}

// SavedFiles are the files of a snapshot, one for each of its parts. An error says that one of them
// is not here.
func (l *Layout) SavedFiles(s *Saved) ([]string, error) {
	var all []string
	for _, d := range s.Parts() {
		if d.Disk >= len(l.Disks) {
			return nil, fmt.Errorf("snapshot %s belongs to a VM with other disks", s.Name)
		}
		path := l.savedFile(s.Name, d)
		if _, err := os.Stat(path); err != nil {
			return nil, fmt.Errorf("snapshot %s is not complete on this host: %w", s.Name, err)
		}
		all = append(all, path)
	}
	return all, nil
}

// part is the name of an image that is not complete.
func part(path string) string { return path + ".part" }

// Save copies the disks of a running VM's snapshot, which qemu-img finds at source. [Layout.Keep]
// makes a saved snapshot of the copies, and [Layout.Discard] removes them.
func (l *Layout) Save(ctx context.Context, s *Saved, source func(disk int) string, progress func(disk int, done, total int64)) error {
	var jobs []conversion
	for _, i := range l.replicated() {
		d := SavedDisk{Disk: i, Format: QCOW2, Size: l.size(i), Image: filepath.Base(l.Disks[i].Path)}
		s.Disks = append(s.Disks, d)
		jobs = append(jobs, conversion{disk: i, from: source(i), fromFormat: Raw, to: part(l.savedFile(s.Name, &d)), toFormat: QCOW2})
	}
	return l.convert(ctx, jobs, progress)
}

// SaveMemory opens the file for the memory of a snapshot whose disks are saved later. It finds out
// first that there is room for all, if the memory takes no more than most bytes.
func (l *Layout) SaveMemory(s *Saved, most int64) (*os.File, error) {
	space := spaces{}
	for _, i := range l.replicated() {
		used, _, err := allocated(l.Disks[i].Path) // a block device counts as 0 here; its copy checks the space
		if err == nil {
			err = space.take(l, filepath.Dir(l.savedFile(s.Name, &SavedDisk{Disk: i, Format: QCOW2})), used)
		}
		if err != nil {
			return nil, err
		}
	}
	m := &SavedMemory{Disk: l.replicated()[0], Format: Memory}
	if err := space.take(l, filepath.Dir(l.savedFile(s.Name, &m.SavedDisk)), most); err != nil {
		return nil, err
	}
	f, err := l.Receiving(s, &m.SavedDisk)
	if err == nil {
		s.Memory = m
	}
	return f, err
}

// MayReceive says why a snapshot of another host cannot be copied to this one.
func (l *Layout) MayReceive(s *Saved) error {
	if was, err := l.Find(s.Name); err == nil && was.ID != s.ID {
		return fmt.Errorf("there is another snapshot %s: delete one of the two", s.Name)
	}
	space := spaces{}
	for _, d := range s.Parts() {
		if d.Disk >= len(l.Disks) || l.Disks[d.Disk].Kind != Replicated {
			return fmt.Errorf("the VM has no replicated disk %d here", d.Disk)
		}
		if err := space.take(l, filepath.Dir(l.savedFile(s.Name, d)), d.Bytes); err != nil {
			return err
		}
	}
	return nil
}

// Receiving opens the file into which another host's image is written; see [Layout.Save].
func (l *Layout) Receiving(s *Saved, d *SavedDisk) (*os.File, error) {
	return os.OpenFile(part(l.savedFile(s.Name, d)), os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
}

// Keep makes a saved snapshot of what Save or Receiving has copied.
func (l *Layout) Keep(s *Saved) error {
	fail := func(err error) error { return fmt.Errorf("save snapshot %s: %w", s.Name, err) }
	for _, d := range s.Parts() {
		var err error
		if d.Bytes, _, err = allocated(part(l.savedFile(s.Name, d))); err != nil {
			return fail(err)
		}
	}
	if err := l.Describe(s); err != nil {
		return err
	}
	for i, d := range s.Parts() {
		path := l.savedFile(s.Name, d)
		if err := os.Rename(part(path), path); err != nil {
			if i == 0 { // there is nothing to be listed
				os.Remove(l.descriptionPath(s))
			}
			return fail(err)
		}
		if err := atomicfile.SyncDir(filepath.Dir(path)); err != nil {
			return fail(err)
		}
	}
	return nil
}

// Discard removes the copies of a snapshot that did not come to be. If some were kept already, it
// is listed and can be deleted.
func (l *Layout) Discard(s *Saved) {
	for _, d := range s.Parts() {
		if d.Disk < len(l.Disks) {
			path := l.savedFile(s.Name, d)
			os.Remove(part(path))
			os.Remove(filepath.Dir(path)) // if nothing else is in it
		}
	}
}

func (l *Layout) descriptionPath(s *Saved) string { return filepath.Join(l.savedDir(), s.ID+".json") }

// Describe writes what is known of a snapshot.
func (l *Layout) Describe(s *Saved) error {
	b, err := json.MarshalIndent(s, "", "  ")
	if err == nil {
		err = atomicfile.MkdirAll(l.savedDir(), 0o700)
	}
	if err == nil {
		err = atomicfile.Replace(l.descriptionPath(s), append(b, '\n'))
	}
	if err != nil {
		return fmt.Errorf("describe snapshot %s: %w", s.Name, err)
	}
	return nil
}

// Delete removes a snapshot from this host. Its description stays, and records the deletion.
func (l *Layout) Delete(s Saved) error {
	for _, d := range s.Parts() {
		if d.Disk >= len(l.Disks) {
			continue
		}
		path := l.savedFile(s.Name, d)
		if err := os.Remove(path); err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("delete snapshot %s: %w", s.Name, err)
		}
		os.Remove(filepath.Dir(path)) // if nothing else is in it
	}
	os.Remove(l.keptVariablesPath(&s)) // most snapshots have no such file
	s.Deleted, s.Disks, s.Memory, s.Nodes, s.Note = true, nil, nil, nil, ""
	return l.Describe(&s)
}

// conversion is an image that is copied, perhaps into another format.
type conversion struct {
	disk             int
	from, fromFormat string
	to, toFormat     string
	need             int64
	files            []string // the files that qemu-img needs to read the image
	owner            string   // the file whose owner and mode the copy gets; "": nobody else reads the copy
}

// RoomError says that there is no room for a copy.
type RoomError string

func (e RoomError) Error() string { return string(e) }

// spaces holds the bytes that are to be written to file systems, by their device.
type spaces map[uint64]int64

// take finds out whether the file system of a directory, which it makes, has room for the given
// bytes as well. What the VM's images there may still grow by stays free for them, or half of the
// free space if that is less than they could take.
func (s spaces) take(l *Layout, dir string, bytes int64) error {
	if err := atomicfile.MkdirAll(dir, 0o700); err != nil {
		return err
	}
	var on unix.Stat_t
	if err := unix.Stat(dir, &on); err != nil {
		return err
	}
	s[on.Dev] += bytes
	var growth int64
	for _, i := range l.replicated() {
		var st unix.Stat_t
		if d := &l.Disks[i]; !d.Device && unix.Stat(d.Path, &st) == nil && st.Dev == on.Dev {
			growth += max(d.Size-st.Blocks*512, 0)
		}
	}
	free, err := freeSpace(dir)
	if growth > free && free/2 >= minImageSpace { // thin disks could never be filled
		growth = free / 2
	}
	if need := s[on.Dev] + growth; err == nil && free < need {
		const text = "%s has %d MiB free, %d MiB are needed for the copy and for what the VM's disks may still grow by: " +
			"make room there, or delete a snapshot"
		err = RoomError(fmt.Sprintf(text, dir, free>>20, (need+1<<20-1)>>20))
	}
	return err
}

// convert copies images, after it has found out that there is room for all.
func (l *Layout) convert(ctx context.Context, jobs []conversion, progress func(disk int, done, total int64)) error {
	space := spaces{}
	for i := range jobs {
		j := &jobs[i]
		out, err := l.img(ctx, j.files, "measure", "--output=json", "-f", j.fromFormat, "-O", QCOW2, j.from)
		if err != nil {
			return fmt.Errorf("disk %d: %w", j.disk, err)
		}
		var size struct{ Required int64 }
		if err := json.Unmarshal(out, &size); err != nil {
			return fmt.Errorf("disk %d: read the answer of qemu-img: %w", j.disk, err)
		}
		j.need = size.Required
		if err := space.take(l, filepath.Dir(j.to), j.need); err != nil {
			return fmt.Errorf("disk %d: %w", j.disk, err)
		}
	}
	for i := range jobs {
		if err := l.convertOne(ctx, &jobs[i], progress); err != nil {
			return fmt.Errorf("disk %d: %w", jobs[i].disk, err)
		}
	}
	return nil
}

func (l *Layout) convertOne(ctx context.Context, j *conversion, progress func(disk int, done, total int64)) error {
	f, err := os.OpenFile(j.to, os.O_RDWR|os.O_CREATE|os.O_TRUNC, 0o600)
	if err != nil {
		return err
	}
	defer f.Close()
	if j.owner != "" {
		var st unix.Stat_t
		switch err := unix.Stat(j.owner, &st); {
		case errors.Is(err, fs.ErrNotExist): // the image is lost
			st.Mode, st.Uid, st.Gid = 0o600, uint32(os.Geteuid()), uint32(os.Getegid())
		case err != nil:
			return err
		}
		if err := f.Chmod(fs.FileMode(st.Mode & 0o777)); err != nil {
			return err
		}
		if err := f.Chown(int(st.Uid), int(st.Gid)); err != nil && os.Geteuid() == 0 {
			return err
		}
	}
	if j.fromFormat == j.toFormat && clone(f, j.from) {
		return f.Sync()
	}
	done := make(chan error, 1)
	go func() {
		_, err := l.img(ctx, append(j.files, j.to), "convert", "-f", j.fromFormat, "-O", j.toFormat, j.from, j.to)
		done <- err
	}()
	t := time.NewTicker(time.Second)
	defer t.Stop()
	for {
		select {
		case err := <-done:
			if err != nil {
				return err
			}
			return f.Sync() // f is still the image, because qemu-img makes no new file
		case <-t.C:
			if used, _, err := allocated(j.to); err == nil {
				progress(j.disk, min(used, j.need), j.need)
			}
		}
	}
}

// clone shares the blocks of another file, which takes no time and no room. Only some file systems
// can do that, such as XFS and btrfs.
func clone(to *os.File, from string) bool {
	f, err := os.Open(from)
	if err != nil {
		return false
	}
	defer f.Close()
	return unix.IoctlFileClone(int(to.Fd()), int(f.Fd())) == nil
}
