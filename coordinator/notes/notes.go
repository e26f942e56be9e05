// Package notes keeps what a pair's state machine has to know after a restart of colod.
package notes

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

	"colod/coordinator/arbiter"
	"colod/coordinator/pair"
	"colod/coordinator/statefile"
	"colod/internal/util/termsafe"
)

// Options are what the notes of a pair need of it.
type Options struct {
	Dir     string // of what is kept of the pair
	Log     zerolog.Logger
	Save    func(func())     // runs what writes to the host's disk, one after the other
	Post    func(pair.Event) // tells the pair's machine something
	Arbiter func() string    // identity of the arbiter that holds the record
}

// Notes are those of one pair. What does not say otherwise is called on the machine's goroutine.
type Notes struct {
	Options
	newest pair.Newest // as it was kept last, or will be

	// isHeirInDoubt is set after a failed removal of the heir's note, which may be gone from the
	// kernel's cache only. A note of no generation must then reach the disk. Only jobs of Save use
	// it.
	isHeirInDoubt bool

	maintenance *Maintenance                // what is in its file, or will be
	shown       atomic.Pointer[Maintenance] // nil: the pair is not in maintenance
}

// The kinds of the files. Their names are newest-record, heir and maintenance.
const (
	newestKind      = "colod-newest-record-1"
	heirKind        = "colod-heir-1"
	maintenanceKind = "colod-maintenance-1"
)

const newestFile = "newest-record"

// Open reads what a former colod has kept, and makes the machine's first event of it.
func Open(o Options, boot uint64) (*Notes, pair.Start) {
	n := &Notes{Options: o}
	if err := statefile.Read(n.file(newestFile), newestKind, &n.newest); err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.Log.Warn().Err(err).Msg("it is not known which ownership record this host used last")
		n.newest = pair.Newest{}
	}
	return n, pair.Start{Boot: boot, Heir: n.heir(), Last: n.newest}
}

func (n *Notes) file(name string) string { return filepath.Join(n.Dir, name) }

// Newest keeps the newest ownership record that the node knows, so that an arbiter which was restored from an older backup is noticed.
func (n *Notes) Newest(r arbiter.Record) {
	if r != n.newest.Record {
		n.Keep(r, n.Arbiter())
	}
}

// Keep is Newest for a record of the arbiter with that identity. With "", no arbiter has answered
// yet, and the note keeps naming the one that it came from.
func (n *Notes) Keep(r arbiter.Record, arbiterID string) {
	now := pair.Newest{Record: r, Arbiter: cmp.Or(arbiterID, n.newest.Arbiter), Named: n.newest.Named && r == n.newest.Record}
	if now != n.newest && r.Exists() {
		n.newest = now
		n.Save(func() { n.writeNewest(now) })
	}
}

// ListNewest returns the newest records of the pairs whose directories are in dir. It skips a
// damaged note, as Open does.
func ListNewest(dir string) (all []pair.Newest, err error) {
	entries, err := os.ReadDir(dir)
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		return nil, fmt.Errorf("list the saved ownership records: %w", err)
	}
	for _, e := range entries {
		var note pair.Newest
		switch err := statefile.Read(filepath.Join(dir, e.Name(), newestFile), newestKind, &note); {
		case err == nil:
			all = append(all, note)
		case e.IsDir() && !errors.Is(err, fs.ErrNotExist) && !errors.Is(err, statefile.ErrUnusable):
			return nil, err
		}
	}
	return all, nil
}

// Named notes that a swap of the record known is about to name a standby, which may then take over. The channel is closed when that is safe.
func (n *Notes) Named(known, next arbiter.Record) <-chan struct{} {
	kept := make(chan struct{})
	if next.Standby == "" {
		close(kept)
		return kept
	}
	n.Newest(known) // it may have changed in this very step
	n.newest.Named = true
	now := n.newest
	n.Save(func() {
		defer close(kept)
		n.writeNewest(now)
	})
	return kept
}

// Close writes what Save may have dropped. The machine's goroutine has ended.
func (n *Notes) Close() {
	if n.newest.Record.Exists() {
		n.writeNewest(n.newest)
	}
}

func (n *Notes) writeNewest(now pair.Newest) {
	if err := statefile.Write(n.file(newestFile), newestKind, now); err != nil {
		n.Log.Warn().Err(err).Msg("after a restart, colod would not notice that the witness was restored from an older backup")
	}
}

// inherits is the note of pair.Inherit.
type inherits struct {
	Generation uint64 `json:"generation"`
}

// Inherit carries out pair.Inherit.
func (n *Notes) Inherit(a pair.Inherit) {
	n.Save(func() {
		var err error
		if a.Generation != 0 || n.isHeirInDoubt {
			err = statefile.Write(n.file("heir"), heirKind, inherits{a.Generation})
		}
		if a.Generation == 0 && err == nil {
			err = statefile.Remove(n.file("heir"))
			n.isHeirInDoubt = err != nil
		}
		n.Post(pair.Noted{Op: a.Op, Err: pair.Why(err)})
	})
}

// heir is what the last pair.Inherit has left.
func (n *Notes) heir() uint64 {
	var h inherits
	if err := statefile.Read(n.file("heir"), heirKind, &h); err != nil {
		if !errors.Is(err, fs.ErrNotExist) {
			n.Log.Warn().Err(err).Msg("this host does not know whether it may start the VM if the other one does not come back")
		}
		return 0
	}
	return h.Generation
}

// Maintenance is the maintenance mode of a pair, as it is kept.
type Maintenance struct {
	On    bool      `json:"on"`
	Why   string    `json:"why"`
	Rev   uint64    `json:"rev"`
	Since time.Time `json:"since"`
}

// set makes a mode the present one.
func (n *Notes) set(now *Maintenance) {
	n.maintenance = now
	if now.On {
		n.shown.Store(now)
	} else {
		n.shown.Store(nil)
	}
}

// Maintenance is the present mode; nil: the pair is not in maintenance. It is called on any goroutine.
func (n *Notes) Maintenance() *Maintenance { return n.shown.Load() }

// Forget removes what is kept of a guest that was deleted. The record stays, because a new arbiter
// has to learn of the deletion. It is called on any goroutine.
func (n *Notes) Forget() {
	n.shown.Store(nil)
	entries, err := os.ReadDir(n.Dir)
	for _, e := range entries {
		if !strings.Contains(e.Name(), newestFile) { // also its next version, which may be being written
			err = errors.Join(err, os.RemoveAll(n.file(e.Name())))
		}
	}
	if err != nil && !errors.Is(err, fs.ErrNotExist) {
		n.Log.Warn().Err(err).Msg("cannot remove what is left of the VM")
	}
}

// Maintain carries out pair.Maintained.
func (n *Notes) Maintain(a pair.Maintained) {
	if m := n.maintenance; m != nil && m.Rev == a.Rev && m.On == a.On {
		return // what was given back after a restart
	}
	m := &Maintenance{On: a.On, Why: a.Why, Rev: a.Rev, Since: time.Now()}
	n.set(m)
	n.Save(func() {
		if err := statefile.Write(n.file("maintenance"), maintenanceKind, m); err != nil {
			n.Log.Error().Err(err).Msg("the maintenance mode will not survive a restart of colod")
		}
	})
}

// Restore gives the machine the maintenance mode back, before its goroutine begins. A file that cannot
// be trusted counts as maintenance: what an operator may have held is not
// released by a disk's error.
func (n *Notes) Restore() {
	m := &Maintenance{}
	switch err := statefile.Read(n.file("maintenance"), maintenanceKind, m); {
	case errors.Is(err, fs.ErrNotExist):
		return
	case err != nil:
		n.Log.Error().Err(err).Msg("the VM counts as in maintenance; end it with colod maintenance off")
		why := "what was kept of the maintenance mode cannot be read: " + termsafe.Foreign(err.Error())
		*m = Maintenance{On: true, Why: why, Rev: 1, Since: time.Now()}
	}
	n.set(m)
	n.Post(pair.Ask{Op: pair.OpMaintenance, On: m.On, Why: m.Why, Rev: m.Rev})
}
