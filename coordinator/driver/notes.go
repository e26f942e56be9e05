package driver

import (
	"cmp"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/util/statefile"
	"colod/internal/util/termsafe"
)

// This file stores what the pair machine of a VM has to know after a restart of colod. There are
// three notes, each in its own file: the newest ownership record that this host knows, the heir's
// note (see pair.Inherit), and the maintenance mode.
//
// The generation of the ownership record grows with each change, which is called a swap. An heir is
// a secondary's host whose disks are current for one generation, so that it may boot the VM.

// notesOptions are what the notes need from the driver of their VM.
type notesOptions struct {
	Dir     string // the VM's directory of state files
	Log     zerolog.Logger
	Save    func(func())     // runs the jobs that write to the host's disk, one after the other
	Post    func(pair.Event) // sends an event to the pair machine
	Witness func() string    // identity of the witness that holds the record
}

// notes are the notes of one VM. Its methods are called on the pair machine's goroutine, unless
// their comment says otherwise.
type notes struct {
	notesOptions
	newest pair.Newest // as it was stored last, or will be

	// isHeirInDoubt is set after a failed removal of the heir's note, which may be gone from the
	// kernel's cache only. A note with generation 0 must then reach the disk. Only jobs of Save use
	// it.
	isHeirInDoubt bool

	maintenance *maintenanceNote                // what is in its file, or will be
	shown       atomic.Pointer[maintenanceNote] // nil: the VM is not in maintenance
}

// The kinds of the files. Their names are newest-record, heir and maintenance.
const (
	newestKind      = "colod-newest-record-1"
	heirKind        = "colod-heir-1"
	maintenanceKind = "colod-maintenance-1"
)

const newestFile = "newest-record"

// openNotes reads the notes that an earlier colod has stored, and makes the pair machine's first
// event from them.
func openNotes(o notesOptions, boot uint64) (*notes, pair.Start) {
	n := &notes{notesOptions: o}
	var err error
	if n.newest, err = readNewest(n.Dir); err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.Log.Warn().Err(err).Msg("it is not known which ownership record this host used last")
	}
	return n, pair.Start{Boot: boot, Heir: n.heir(), Last: n.newest}
}

func (n *notes) file(name string) string { return filepath.Join(n.Dir, name) }

// Newest keeps the newest ownership record that the host knows, so that a witness which was
// restored from an older backup is noticed.
func (n *notes) Newest(r witness.Record) {
	if r != n.newest.Record {
		n.Keep(r, n.Witness())
	}
}

// Keep is Newest for a record from the witness with the identity witnessID. "" means that no
// witness has answered yet, and the note keeps the identity that it has.
func (n *notes) Keep(r witness.Record, witnessID string) {
	now := pair.Newest{Record: r, Witness: cmp.Or(witnessID, n.newest.Witness), Named: n.newest.Named && r == n.newest.Record}
	if now != n.newest && r.Exists() {
		n.newest = now
		n.Save(func() { n.writeNewest(now) })
	}
}

// ListSavedRecords returns, for each VM, the newest ownership record that this host has saved. It
// includes VMs that have no driver. It skips a damaged note, as openNotes does.
func ListSavedRecords(stateDir string) (all []pair.Newest, err error) {
	dir := filepath.Join(stateDir, "pairs")
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the saved ownership records: %w", err)
	}
	for _, e := range entries {
		switch note, err := readNewest(filepath.Join(dir, e.Name())); {
		case err == nil:
			all = append(all, note)
		case e.IsDir() && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, statefile.ErrUnusable):
			return nil, err
		}
	}
	return all, nil
}

// Named notes that the record known is about to be swapped for next. If next names a secondary,
// that host may then take over, and this host has to remember that across a restart. The swap waits
// for the returned channel, which is closed when the write of the note has ended.
func (n *notes) Named(known, next witness.Record) <-chan struct{} {
	kept := make(chan struct{})
	if next.Secondary == "" {
		close(kept)
		return kept
	}
	n.Newest(known) // the record may have changed in this very step of the pair machine
	n.newest.Named = true
	now := n.newest
	n.Save(func() {
		defer close(kept)
		n.writeNewest(now)
	})
	return kept
}

// Close writes the newest record, in case Save has dropped that job. Call it after the pair
// machine's goroutine has ended.
func (n *notes) Close() {
	if n.newest.Record.Exists() {
		n.writeNewest(n.newest)
	}
}

// readNewest reads the note of the newest record from a VM's directory.
func readNewest(dir string) (note pair.Newest, err error) {
	if err := statefile.Read(filepath.Join(dir, newestFile), newestKind, &note); err != nil {
		return pair.Newest{}, err
	}
	return note, nil
}

func (n *notes) writeNewest(now pair.Newest) {
	if err := statefile.Write(n.file(newestFile), newestKind, now); err != nil {
		n.Log.Warn().Err(err).Msg("after a restart, colod would not notice that the witness was restored from an older backup")
	}
}

// heirNote is the heir's note, which pair.Inherit asks for. It names the generation of the
// ownership record for which this host may start the VM although it is the secondary.
type heirNote struct {
	Generation uint64 `json:"generation"`
}

// Inherit carries out pair.Inherit: it writes the heir's note, or removes it for generation 0. The
// result goes to the pair machine as pair.Noted.
func (n *notes) Inherit(a pair.Inherit) {
	n.Save(func() {
		var err error
		if a.Generation != 0 || n.isHeirInDoubt {
			err = statefile.Write(n.file("heir"), heirKind, heirNote{a.Generation})
		}
		if a.Generation == 0 && err == nil {
			err = statefile.Remove(n.file("heir"))
			n.isHeirInDoubt = err != nil
		}
		n.Post(pair.Noted{Op: a.Op, Err: pair.Why(err)})
	})
}

// heir returns the generation in the heir's note; 0 if there is no usable note.
func (n *notes) heir() uint64 {
	var h heirNote
	if err := statefile.Read(n.file("heir"), heirKind, &h); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			n.Log.Warn().Err(err).Msg("this host does not know whether it may start the VM if the other one does not come back")
		}
		return 0
	}
	return h.Generation
}

// maintenanceNote is the maintenance mode of a VM, as it is stored.
type maintenanceNote struct {
	On    bool      `json:"on"`
	Why   string    `json:"why"`
	Rev   uint64    `json:"rev"`
	Since time.Time `json:"since"`
}

// set makes a mode the present one.
func (n *notes) set(now *maintenanceNote) {
	n.maintenance = now
	if now.On {
		n.shown.Store(now)
	} else {
		n.shown.Store(nil)
	}
}

// Maintenance is the present mode; nil: the VM is not in maintenance. It is called on any
// goroutine.
func (n *notes) Maintenance() *maintenanceNote { return n.shown.Load() }

// Forget removes the files of a VM that was deleted. The note of the newest record stays, because a
// new witness has to learn of the deletion. It is called on any goroutine.
func (n *notes) Forget() {
	n.shown.Store(nil)
	entries, err := os.ReadDir(n.Dir)
	for _, e := range entries {
		// The note's next version, which may just be being written, stays too.
		if !strings.Contains(e.Name(), newestFile) {
			err = errors.Join(err, os.RemoveAll(n.file(e.Name())))
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.Log.Warn().Err(err).Msg("cannot remove what is left of the VM")
	}
}

// Maintain carries out pair.Maintained: it stores the maintenance mode.
func (n *notes) Maintain(a pair.Maintained) {
	if m := n.maintenance; m != nil && m.Rev == a.Rev && m.On == a.On {
		return // this is the mode that Restore gave back after a restart
	}
	m := &maintenanceNote{On: a.On, Why: a.Why, Rev: a.Rev, Since: time.Now()}
	n.set(m)
	n.Save(func() {
		if err := statefile.Write(n.file("maintenance"), maintenanceKind, m); err != nil {
			n.Log.Error().Err(err).Msg("the maintenance mode will not survive a restart of colod")
		}
	})
}

// Restore gives the stored maintenance mode back to the pair machine, before that goroutine begins.
// A file that cannot be trusted counts as maintenance, so that a disk error does not end a
// maintenance that an operator has begun.
func (n *notes) Restore() {
	m := &maintenanceNote{}
	switch err := statefile.Read(n.file("maintenance"), maintenanceKind, m); {
	case errors.Is(err, fs.ErrNotExist):
		return
	case err != nil:
		n.Log.Error().Err(err).Msg("the VM counts as in maintenance; end it with colod maintenance off")
		why := "what was kept of the maintenance mode cannot be read: " + termsafe.Foreign(err.Error())
		*m = maintenanceNote{On: true, Why: why, Rev: 1, Since: time.Now()}
	}
	n.set(m)
	n.Post(pair.Ask{Op: pair.OpMaintenance, On: m.On, Why: m.Why, Rev: m.Rev})
}
