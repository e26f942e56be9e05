package backup

import (
	"bufio"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"colod/coordinator/api"
	"colod/internal/sys/sandbox"
	"colod/internal/util/lazyre"
	"colod/internal/util/sparse"
)

// This file opens a stored backup, checks it, and sends its content for a restore. Each disk is a
// chain of layers: a qcow2 image and the earlier backups on which it is based (chain.go). An
// image's manifest has its checksum and the VM's description (manifest.go). An image without a
// manifest is known only by its file name, or by the mark in its header (mark.go).
//
// A series is a directory with one subdirectory per backup, and a place is any directory in which
// backups are looked for (find.go). An Owner tells VMs of the same name apart (owner.go).

// Backup is a backup that is to be checked or restored.
type Backup struct {
	VM    string    `json:"pair,omitempty"` // of which it was made; the oldest backups do not say
	Time  time.Time `json:"time"`           // without a manifest: when the file was written
	Disks []*Disk   `json:"disks"`
	// Machine is nil for a backup without a description.
	Machine *api.BackupMachine `json:"-"`
	VMID    string             `json:"vm_id,omitempty"` // of the VM; not every backup has it
	Owner   Owner              `json:"-"`
	// Partial says that it is one image without a description, beside images of the VM's other
	// disks.
	Partial bool `json:"-"`
	// IsChosen says that colod has chosen it as the newest in a directory.
	IsChosen bool `json:"-"`
	// Unfinished are the directories of later backups that are still written, or were interrupted.
	Unfinished []string `json:"-"`
}

// Disk is one disk of a [Backup].
type Disk struct {
	Disk  int      `json:"disk"` // its index; -1 if the backup does not say
	Path  string   `json:"path"`
	Bases []string `json:"bases,omitempty"` // the newest first
	Size  int64    `json:"size"`            // the size that the VM sees, in bytes
	// Check fills in the following.
	Bytes    int64  `json:"bytes"`    // that are not zeros
	Digest   string `json:"sha256"`   // of the content as it is now
	Verified bool   `json:"verified"` // the backup has a checksum, and it is right

	chain *chain
	// copyLive takes the place of chain for a disk of [ReadLive].
	copyLive func(f *os.File, progress func(done int64)) error
}

// DamageError says that a backup can be read, but is not, or may not be, as it was written.
type DamageError struct{ error }

func (e DamageError) Unwrap() error { return e.error }

var (
	imageNamed = lazyre.New(`^(.+)-disk([0-9]{1,2})\.qcow2$`)
	markText   = lazyre.New(`^disk ([0-9]{1,2}) of (.+)$`)
)

// Open finds the images of a backup and their bases. path is an image, the directory of a backup,
// or a [place], whose newest backup is taken. In a directory with the images of several VMs, those
// of vm are taken.
func Open(path, vm string) (*Backup, error) { return OpenFor(path, vm, nil) }

// OpenFor is [Open] for a VM that exists. Of a series that it shares with other VMs, its own newest
// backup is taken.
func OpenFor(path, vm string, owner *Owner) (*Backup, error) {
	st, err := os.Stat(path)
	isImage := err == nil && !st.IsDir()
	chosen := choice{images: []string{path}}
	if !isImage {
		if chosen, err = findImages(path, vm, owner); err != nil {
			return nil, err
		}
	}
	paths := chosen.images
	first, err := readLayer(paths[0])
	if err != nil {
		return nil, err
	}
	b := &Backup{Time: first.modified, IsChosen: chosen.isNewest, Unfinished: chosen.unfinished}
	if m := first.manifest; m != nil {
		b.VM, b.Time, b.Machine, b.VMID, b.Owner = m.VM, m.Time, m.Machine, m.Identity.String(), m.readOwner()
		if len(m.Disks) > 1 || len(paths) > 1 {
			if paths, err = findSiblings(first); err != nil {
				return nil, err
			}
		}
	} else if name := imageNamed().FindStringSubmatch(filepath.Base(path)); name != nil && isImage {
		b.Partial = len(listNamedImages(filepath.Dir(path))[name[1]]) > 1
	}
	for _, path := range paths {
		c, err := openChain(path)
		if err != nil {
			return nil, err
		}
		top := c.layers[0]
		d := &Disk{Disk: -1, Path: top.path, Bases: c.files()[1:], Size: top.size, chain: c}
		if found := markText().FindStringSubmatch(top.mark); found != nil {
			d.Disk, _ = strconv.Atoi(found[1])
			b.VM = cmp.Or(b.VM, found[2])
		} else if found := imageNamed().FindStringSubmatch(filepath.Base(path)); found != nil {
			d.Disk, _ = strconv.Atoi(found[2])
			b.VM = cmp.Or(b.VM, found[1])
		}
		if first.manifest == nil && top.manifest != nil && first.broken == nil {
			return nil, fmt.Errorf("%s and %s are not from the same backup", first.path, top.path)
		}
		b.Disks = append(b.Disks, d)
	}
	slices.SortFunc(b.Disks, func(a, b *Disk) int { return a.Disk - b.Disk })
	return b, nil
}

// listNamedImages returns the images in a directory that have the names which colod gives, by VM.
func listNamedImages(dir string) map[string][]string {
	files, _ := os.ReadDir(dir) // what cannot be listed has none
	byVM := map[string][]string{}
	for _, f := range files {
		if found := imageNamed().FindStringSubmatch(f.Name()); found != nil {
			byVM[found[1]] = append(byVM[found[1]], filepath.Join(dir, f.Name()))
		}
	}
	return byVM
}

// findImages returns the newest backup of a VM in a directory. Images without a manifest are found
// by their names.
func findImages(dir, vm string, owner *Owner) (choice, error) {
	p, err := newPlace(dir, vm)
	if err != nil {
		return choice{}, err
	}
	newest, chosen, err := p.findNewest(owner)
	byVM := listNamedImages(dir)
	switch vms := slices.Sorted(maps.Keys(byVM)); {
	case err != nil:
		return choice{}, err
	case newest != nil && (byVM[vm] == nil || newest.manifest.VM == vm && !mayBeNewer(byVM[vm][0], newest.manifest)):
		return chosen, nil
	case byVM[vm] != nil:
		return choice{images: byVM[vm]}, nil
	case len(vms) == 1:
		return choice{images: byVM[vms[0]]}, nil
	case len(vms) > 1:
		return choice{}, fmt.Errorf("%s has backups of %q, and none of %s: name an image", dir, vms, vm)
	case len(chosen.unfinished) > 0:
		return choice{}, fmt.Errorf("the only backup, %s, is not finished: wait for its end, or make another one", chosen.unfinished[0])
	}
	return choice{}, fmt.Errorf("%s has no backup of %s: name the image, or the directory with %[2]s-disk0.qcow2", dir, vm)
}

// mayBeNewer reports whether an image may be of a later backup than the one with that manifest.
func mayBeNewer(path string, than *manifest) bool {
	l, err := readLayer(path)
	if err == nil && l.manifest != nil {
		return l.manifest.ID != than.ID && !l.manifest.Time.Before(than.Time)
	}
	return err != nil || l.broken != nil // an image without a manifest is older than any series
}

// findSiblings lists all images of the backup to which one belongs.
func findSiblings(one *layer) (paths []string, err error) {
	m := one.manifest
	for _, disk := range m.Disks {
		path := filepath.Join(filepath.Dir(one.path), imageName(&api.BackupSnapshot{Pair: m.VM}, api.BackupDisk{Disk: disk}))
		// Images are complete before the first one gets its name. A power cut may have come in
		// between.
		for _, try := range []string{one.path, path, part(path)} {
			if l, bad := readLayer(try); bad == nil && l.manifest != nil && l.manifest.ID == m.ID && l.manifest.Disk == disk {
				paths = append(paths, try)
				break
			}
		}
		if len(paths) <= slices.Index(m.Disks, disk) {
			return nil, fmt.Errorf("%s belongs to a backup of %d disks, whose disk %d is missing: %s is not there, is damaged, or belongs to another backup",
				one.path, len(m.Disks), disk, path)
		}
	}
	return paths, nil
}

// Check reads all of the backup. After a [DamageError] it can be restored all the same.
func (b *Backup) Check(ctx context.Context, progress func(d *Disk, done int64)) error {
	var damage []error
	for _, d := range b.Disks {
		err := d.check(ctx, func(done int64) { progress(d, done) })
		if errors.As(err, new(DamageError)) {
			damage = append(damage, err)
		} else if err != nil {
			return err
		}
	}
	return errors.Join(damage...)
}

func (d *Disk) check(ctx context.Context, progress func(done int64)) (err error) {
	c, top := d.chain, d.chain.layers[0]
	d.Bytes = 0
	progress(0)
	d.Digest, err = readContent(ctx, c.name(), c.files(), d.Size, func(off int64, block []byte) error {
		d.Bytes += int64(len(block))
		progress(off)
		return nil
	})
	if d.Verified = err == nil && top.manifest != nil && top.manifest.Digest == d.Digest; d.Verified || ctx.Err() != nil {
		return ctx.Err()
	}
	cause := c.stranger
	for _, l := range c.layers {
		if cause == nil {
			cause = l.checkStructure(ctx)
		}
	}
	switch {
	case ctx.Err() != nil:
		return ctx.Err()
	case err != nil:
		return cmp.Or(cause, fmt.Errorf("read %s: %w", d.Path, err))
	case cause != nil:
	case top.broken != nil:
		cause = fmt.Errorf("%s is damaged: %w", d.Path, top.broken)
	case top.manifest == nil:
		return nil
	case len(d.Bases) > 0:
		cause = fmt.Errorf("the checksum of %s is wrong: it or one of its bases is damaged, or was changed", d.Path)
	default:
		cause = fmt.Errorf("the checksum of %s is wrong: it is damaged, or was changed", d.Path)
	}
	return DamageError{cause}
}

// checkStructure finds wrong tables, and files that were cut off: QEMU reads zeros for what is
// missing.
func (l *layer) checkStructure(ctx context.Context) error {
	const onlyLeaks = 3 // exit status of qemu-img check
	node := qcow2Node(l.path)
	node["backing"] = nil
	files := sandbox.Spec{Read: []string{l.path}}
	_, err := imageTool(ctx, files, "check", "-q", nodeName(node))
	if failed := new(toolError); errors.As(err, &failed) && failed.status == onlyLeaks {
		err = nil
	}
	// The check overlooks a cut within the last cluster.
	var out []byte
	if err == nil {
		out, err = imageTool(ctx, files, "map", "--output=json", nodeName(node))
	}
	var parts []struct {
		Length, Offset int64
		Data           bool
	}
	if err == nil {
		err = json.Unmarshal(out, &parts)
	}
	for _, p := range parts {
		if p.Data && p.Offset > 0 && p.Offset+p.Length > l.length {
			err = errors.New("it refers to data behind the end of its file")
		}
	}
	if failed := new(toolError); err != nil && (out != nil || errors.As(err, &failed)) {
		return fmt.Errorf("%s is damaged, or was not copied to its end: %w", l.path, err)
	}
	return err
}

// Request describes a checked backup for the host that is to restore it.
func (b *Backup) Request() api.RestoreRequest {
	req := api.RestoreRequest{Time: b.Time}
	if b.Machine != nil {
		req.Variables = b.Machine.Variables
	}
	for _, d := range b.Disks {
		req.Disks = append(req.Disks, api.RestoreDisk{Disk: d.Disk, Size: d.Size, Bytes: d.Bytes})
	}
	return req
}

var errChanged = errors.New("its content is no longer the one that was checked")

// Send writes the content of a backup that was checked, for [api.Client.Restore].
func (b *Backup) Send(ctx context.Context, to io.Writer, progress func(d *Disk, done int64)) error {
	w := bufio.NewWriterSize(to, 1<<20)
	for _, d := range b.Disks {
		file, err := sparse.NewWriter(w, d.Size)
		if err != nil {
			return err
		}
		sum, err := readContent(ctx, d.chain.name(), d.chain.files(), d.Size, func(off int64, block []byte) error {
			progress(d, off)
			return file.Put(off, block)
		})
		if err == nil && sum != d.Digest {
			err = errChanged
		}
		if err == nil {
			err = file.End()
		}
		if err != nil {
			return fmt.Errorf("%s: %w", d.Path, err)
		}
	}
	return w.Flush()
}
