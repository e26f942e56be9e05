package disk

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"

	"colod/internal/util/atomicfile"
)

// A VM's disks are set back to a snapshot in three steps, which a file in the layout's directory
// records. While the VM runs, copies of the snapshot are made next to the images. Then the VM is
// ended. At last the images change places with the copies, and become a snapshot themselves. From
// the beginning of that last step on, the rollback can only be completed, whatever happens: it
// consists of renames, which are made again until all are done. Nothing may use the images before
// that. The snapshots are those of saved.go.

// Rollback describes a rollback that is not finished.
type Rollback struct {
	Format int          `json:"format"` // rollbackFormat
	To     string       `json:"to"`     // name of the snapshot
	Kept   Saved        `json:"kept"`   // what becomes of the present images
	Stage  string       `json:"stage"`
	Moves  []ImageMoves `json:"moves"`
	// Loads: the VM is to resume with the memory of the snapshot when it is started.
	Loads bool `json:"loads,omitempty"`
	// Wished: a stored request says whether the rollback is still wanted. A rollback without Wished
	// is wanted until it is finished.
	Wished bool `json:"wished,omitempty"`
	// Restores: the content is that of a backup, which To names.
	Restores  bool       `json:"restores,omitempty"`
	Variables *Variables `json:"variables,omitempty"` // nil: the VM keeps its own variables
}

const rollbackFormat = 1

// Stages of a rollback.
const (
	RollbackReady = "ready" // the copies are complete
	rollbackMoves = "moves" // the images are being exchanged
	RollbackDone  = "done"  // the VM's disks are those of the snapshot
)

// ImageMoves are the two renames of one disk. They are kept, because a link at the disk's path
// leads nowhere between them.
type ImageMoves struct {
	Copy  string `json:"copy"`
	Image string `json:"image"`
	Saved string `json:"saved"`
}

func (l *Layout) rollbackPath() string { return filepath.Join(l.Dir, "rollback.json") }

// Unfinished returns the rollback that is not finished; nil if there is none.
func (l *Layout) Unfinished() (*Rollback, error) {
	b, err := os.ReadFile(l.rollbackPath())
	if errors.Is(err, fs.ErrNotExist) {
		return nil, nil
	}
	r := new(Rollback)
	if err == nil {
		err = json.Unmarshal(b, r)
	}
	if err == nil && r.Format != rollbackFormat {
		err = fmt.Errorf("format %d, this colod knows %d", r.Format, rollbackFormat)
	}
	if err != nil {
		return nil, fmt.Errorf("read %s, which describes a rollback that is not finished: %w", l.rollbackPath(), err)
	}
	return r, nil
}

func (l *Layout) noteRollback(r *Rollback) error {
	b, err := json.MarshalIndent(r, "", "  ")
	if err == nil {
		err = atomicfile.Replace(l.rollbackPath(), append(b, '\n'))
	}
	if err != nil {
		return fmt.Errorf("note the rollback: %w", err)
	}
	return nil
}

// PrepareRollback makes the copies of a snapshot. If the snapshot has the VM's memory, the VM
// resumes with that memory. kept describes what becomes of the present images; its disks are filled
// in.
func (l *Layout) PrepareRollback(ctx context.Context, to *Saved, kept Saved, progress func(disk int, done, total int64)) (
	r *Rollback, err error,
) {
	from, err := l.SavedFiles(to)
	if err != nil {
		return nil, err
	}
	r = &Rollback{Format: rollbackFormat, To: to.Name, Kept: kept, Stage: RollbackReady, Loads: to.Memory != nil}
	if r.Variables, err = l.keptVariables(to); err != nil {
		return nil, err
	}
	return l.prepareCopies(ctx, r, to, from, progress)
}

// prepareCopies makes the copies of the disks of to, whose images are the files from.
func (l *Layout) prepareCopies(ctx context.Context, r *Rollback, to *Saved, from []string, progress func(disk int, done, total int64)) (
	_ *Rollback, err error,
) {
	at := map[int]int{}
	for n, d := range to.Disks {
		at[d.Disk] = n
	}
	if err := l.checkOthers(to.Disks); err != nil {
		return nil, err
	}
	var jobs []conversion
	for _, i := range l.replicated() {
		n, there := at[i]
		d := &l.Disks[i]
		switch {
		case !there: // the disk was added later, and keeps its content
			continue
		case d.Device:
			return nil, fmt.Errorf("disk %d is the block device %s: only image files can be rolled back; "+
				"colod snapshot clone copies the snapshot into a file", i, d.Path)
		case to.Disks[n].Size > d.Size:
			return nil, fmt.Errorf("disk %d has %d bytes in snapshot %s, the configuration says %d: correct its size on all hosts",
				i, to.Disks[n].Size, to.Name, d.Size)
		}
		if base := d.basedOn(); len(base) > 0 { // the backing file's name may lead nowhere from the snapshots' directory
			return nil, fmt.Errorf("disk %d: %s needs its backing file %s, and a snapshot must need no other file: shut the VM down, "+
				"merge both (qemu-img rebase -f qcow2 -b '' %s), and start it", i, d.Path, base[0], d.Path)
		}
		saved := SavedDisk{Disk: i, Format: d.Format, Size: l.size(i), Image: filepath.Base(d.Path)}
		r.Kept.Disks = append(r.Kept.Disks, saved)
		m := ImageMoves{Image: d.place(), Saved: l.savedFile(r.Kept.Name, &saved)}
		m.Copy = m.Image + ".rollback"
		r.Moves = append(r.Moves, m)
		jobs = append(jobs, conversion{
			disk: i, from: from[n], fromFormat: to.Disks[n].Format, to: m.Copy, toFormat: d.Format, files: []string{from[n]}, owner: m.Image,
		})
	}
	if len(jobs) == 0 {
		return nil, fmt.Errorf("the VM has none of the disks of snapshot %s: colod snapshot clone copies it into files", to.Name)
	}
	begun := r
	defer func() {
		if err != nil {
			l.removeCopies(begun)
		}
	}()
	if err := l.convert(ctx, jobs, progress); err != nil {
		return nil, err
	}
	for _, m := range r.Moves {
		if err := atomicfile.SyncDir(filepath.Dir(m.Copy)); err != nil {
			return nil, err
		}
	}
	r.Wished = true
	return r, l.noteRollback(r)
}

// Exchange gives a VM that has ended the disks of the snapshot. Once that has begun, an error
// leaves the rest to [Layout.Resume].
func (l *Layout) Exchange(ctx context.Context, r *Rollback) error {
	if err := l.makeMissing(ctx); err != nil {
		return err
	}
	for _, i := range l.replicated() { // a QEMU that runs without colod would keep writing into what has become a snapshot
		if err := l.Disks[i].checkLocks(); err != nil {
			return fmt.Errorf("disk %d: %w", i, err)
		}
	}
	if _, err := l.Recover(ctx); err != nil { // what a takeover has left belongs to the present images
		return err
	}
	if err := l.Touched(); err != nil { // the next copy to this host begins with a comparison
		return err
	}
	r.Stage = rollbackMoves
	if err := l.noteRollback(r); err != nil {
		return err
	}
	return l.move(r)
}

// TakeMemory returns the snapshot whose memory the VM resumes with, and the file of that memory;
// nil if the VM boots. The memory fits the disks as long as nothing has written to them. So a VM
// whose start fails after this boots the next time.
func (l *Layout) TakeMemory() (s *Saved, file string, err error) {
	r, err := l.Unfinished()
	if err != nil || r == nil || r.Stage != RollbackDone || !r.Loads {
		return nil, "", err
	}
	r.Loads = false
	if err := l.noteRollback(r); err != nil {
		return nil, "", err
	}
	if s, err = l.Find(r.To); err != nil {
		return nil, "", err
	}
	files, err := l.SavedFiles(s)
	if err == nil && s.Memory == nil {
		err = fmt.Errorf("snapshot %s has none", s.Name)
	}
	if err != nil {
		return nil, "", err
	}
	return s, files[len(files)-1], nil
}

// Resume completes an exchange that was interrupted, and reports whether there was one. Nothing
// else may be done with the disks before.
func (l *Layout) Resume() (bool, error) {
	r, err := l.Unfinished()
	if err != nil || r == nil || r.Stage != rollbackMoves {
		return false, err
	}
	return true, l.move(r)
}

func (l *Layout) move(r *Rollback) error {
	for _, m := range r.Moves {
		if err := m.do(); err != nil {
			return fmt.Errorf("roll back to %s: %w; this is tried again when the VM or colod is started", r.Origin(), err)
		}
	}
	if err := l.exchangeVariables(r); err != nil {
		return err
	}
	for i, m := range r.Moves {
		r.Kept.Disks[i].Bytes, _, _ = allocated(m.Saved)
	}
	if err := l.Describe(&r.Kept); err != nil {
		return err
	}
	r.Stage = RollbackDone
	return l.noteRollback(r)
}

// do makes the renames that were not made yet. The first is done when the snapshot's image is
// there, the second when the copy is gone.
func (m *ImageMoves) do() error {
	if _, err := os.Lstat(m.Copy); errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	if err := atomicfile.MkdirAll(filepath.Dir(m.Saved), 0o700); err != nil {
		return err
	}
	if _, err := os.Lstat(m.Saved); errors.Is(err, fs.ErrNotExist) {
		if err := atomicfile.SyncFiles(m.Image); err != nil && !errors.Is(err, fs.ErrNotExist) { // a QEMU that was killed has not synced the image
			return err
		}
		if err := atomicfile.Rename(m.Image, m.Saved); err != nil {
			return err
		}
	} else if err != nil {
		return err
	}
	if err := os.Rename(m.Copy, m.Image); err != nil {
		return err
	}
	return atomicfile.SyncDir(filepath.Dir(m.Image))
}

// EndRollback forgets a rollback that is done, or was not begun. It is no error if there is none.
func (l *Layout) EndRollback() error {
	r, err := l.Unfinished()
	switch {
	case err != nil || r == nil:
		return err
	case r.Stage == rollbackMoves:
		return errors.New("the exchange of the images is not complete")
	case r.Stage == RollbackReady:
		l.removeCopies(r)
	}
	if err := os.Remove(l.rollbackPath()); err != nil {
		return err
	}
	return atomicfile.SyncDir(l.Dir)
}

// Sweep removes copies that an earlier colod has begun and not completed.
func (l *Layout) Sweep() {
	dirs := []string{l.savedDir()}
	r, err := l.Unfinished()
	for _, i := range l.replicated() {
		image := l.Disks[i].place()
		dirs = append(dirs, image+".snapshots")
		if r == nil && err == nil {
			os.Remove(image + ".rollback")
		}
	}
	for _, dir := range dirs {
		files, _ := os.ReadDir(dir) // most of these directories do not exist
		for _, f := range files {
			if strings.HasSuffix(f.Name(), part("")) {
				os.Remove(filepath.Join(dir, f.Name()))
			}
		}
	}
}

func (l *Layout) removeCopies(r *Rollback) {
	for _, m := range r.Moves {
		os.Remove(m.Copy)
	}
}
