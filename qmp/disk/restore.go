package disk

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"colod/internal/util/atomicfile"
)

// A restore is a rollback whose content comes from a backup. A rollback (rollback.go) makes new
// images while the VM runs, and exchanges them for the VM's images when the VM has ended. The
// content is received into raw files next to the snapshots. Their names end in .part, so
// [Layout.Sweep] removes them after a crash.

// Variables are the UEFI variables that the VM gets with the disks of a rollback.
type Variables struct {
	Path string `json:"path"`
	Data []byte `json:"data"`
}

// Origin names what the VM's disks are set back to.
func (r *Rollback) Origin() string {
	if r.Restores {
		return r.To
	}
	return "snapshot " + r.To
}

// checkOthers refuses an exchange of some disks if another disk has no image. That disk would
// become an empty one, which would then replace the other host's.
func (l *Layout) checkOthers(disks []SavedDisk) error {
	for _, i := range l.replicated() {
		d := &l.Disks[i]
		if !slices.ContainsFunc(disks, func(s SavedDisk) bool { return s.Disk == i }) && !exists(d.Path) {
			return fmt.Errorf("disk %d was added later and keeps its content, but its image %s does not exist: put it back, "+
				"or make an empty one with qemu-img create -f %s %[2]s %[4]d", i, d.Path, d.Format, d.Size)
		}
	}
	return nil
}

// FitRestore says why the VM cannot get these disks of a backup. Its other disks stay as they are.
// The index -1 of a single disk is replaced by the index of the VM's only replicated disk.
func (l *Layout) FitRestore(disks []SavedDisk) error {
	own := l.replicated()
	if len(disks) == 0 {
		return errors.New("the backup has no disks")
	}
	if len(own) == 1 && len(disks) == 1 && disks[0].Disk == -1 {
		disks[0].Disk = own[0]
	}
	space := spaces{}
	for n := range disks {
		from, i := &disks[n], disks[n].Disk
		if !slices.Contains(own, i) {
			return fmt.Errorf("the backup has disk %d, and the VM has no such replicated disk: add one with colod disk add", i)
		}
		d := &l.Disks[i]
		switch {
		case slices.ContainsFunc(disks[:n], func(s SavedDisk) bool { return s.Disk == i }):
			return fmt.Errorf("the backup has disk %d twice", i)
		case d.Device:
			return fmt.Errorf("disk %d is the block device %s, whose content colod cannot keep: see \"Restore to a block device\" "+
				"in docs/backups.md", i, d.Path)
		case from.Size <= 0 || from.Bytes < 0 || from.Bytes > from.Size:
			return fmt.Errorf("disk %d of the backup has %d bytes, with %d bytes of data", i, from.Size, from.Bytes)
		case from.Size > d.Size:
			return fmt.Errorf("disk %d has %d bytes in the backup, and the configuration says %d: enlarge it with colod disk resize",
				i, from.Size, d.Size)
		}
		// One copy as it is received, and one in the format of the image.
		if err := space.take(l, filepath.Dir(d.place()), 2*from.Bytes); err != nil {
			return fmt.Errorf("disk %d: %w", i, err)
		}
	}
	return l.checkOthers(disks)
}

// PrepareRestore is [Layout.PrepareRollback] for a backup. receive writes the raw content of each
// of its disks into an empty file. variables may be nil.
func (l *Layout) PrepareRestore(ctx context.Context, name string, disks []SavedDisk, variables *Variables, kept Saved,
	receive func(d SavedDisk, f *os.File) error, progress func(disk int, done, total int64),
) (*Rollback, error) {
	if err := l.FitRestore(disks); err != nil {
		return nil, err
	}
	received := &Saved{Name: "restore-" + kept.ID, Disks: disks}
	for n := range disks {
		disks[n].Format = Raw
	}
	defer l.Discard(received)
	var from []string
	for n := range disks {
		if err := atomicfile.MkdirAll(filepath.Dir(l.savedFile(received.Name, &disks[n])), 0o700); err != nil {
			return nil, err
		}
		f, err := l.Receiving(received, &disks[n])
		if err == nil {
			from = append(from, f.Name())
			err = errors.Join(receive(disks[n], f), f.Close())
		}
		if err != nil {
			return nil, fmt.Errorf("receive disk %d: %w", disks[n].Disk, err)
		}
	}
	r := &Rollback{Format: rollbackFormat, To: name, Kept: kept, Stage: RollbackReady, Restores: true, Variables: variables}
	return l.prepareCopies(ctx, r, received, from, progress)
}

// makeMissing puts empty images where the VM's images are gone, so that the exchange has something
// to set aside.
func (l *Layout) makeMissing(ctx context.Context) error {
	for _, i := range l.replicated() {
		if _, err := os.Stat(l.Disks[i].Path); errors.Is(err, fs.ErrNotExist) {
			if err := l.make(ctx, &l.Disks[i]); err != nil {
				return err
			}
		}
	}
	return nil
}

// keptVariablesPath holds the UEFI variables that a restore has replaced, if s has the replaced
// disks.
func (l *Layout) keptVariablesPath(s *Saved) string { return filepath.Join(l.savedDir(), s.ID+".vars") }

// keptVariables are the UEFI variables that go with the disks of s; nil if there are none.
func (l *Layout) keptVariables(s *Saved) (*Variables, error) {
	data, err := os.ReadFile(l.keptVariablesPath(s))
	if errors.Is(err, fs.ErrNotExist) || l.VariablesPath == "" {
		return nil, nil
	}
	return &Variables{l.VariablesPath, data}, err
}

// exchangeVariables keeps the VM's UEFI variables and replaces them. It can be repeated.
func (l *Layout) exchangeVariables(r *Rollback) error {
	v, kept := r.Variables, l.keptVariablesPath(&r.Kept)
	if v == nil {
		return nil
	}
	write := func(path string, data []byte) error {
		if err := atomicfile.MkdirAll(filepath.Dir(path), 0o700); err != nil {
			return err
		}
		return atomicfile.Replace(path, data)
	}
	if _, err := os.Lstat(kept); errors.Is(err, fs.ErrNotExist) {
		old, err := os.ReadFile(v.Path)
		if err == nil {
			err = write(kept, old)
		}
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			return fmt.Errorf("keep the UEFI variables: %w", err)
		}
	}
	if err := write(v.Path, v.Data); err != nil {
		return fmt.Errorf("restore the UEFI variables: %w", err)
	}
	return nil
}
