package driver

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"math/rand/v2"
	"path/filepath"
	"slices"
	"strconv"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/internal/util/statefile"
)

// This file loads and saves the history of the VM's disks: which host wrote them in which period.
// From the histories, the hosts decide whose images are current (package identity, and
// docs/dev/identity.md).
//
// An installation ID tells this host from another machine that had the same name. The Book (package
// images) has a record of each image file. Disks can be older than their history. The floor of a
// history is the last generation in which the disks were written without one. Nothing is known of
// the periods up to the floor, so they count as ancestors of the present disks.
//
// Terms and names from other files:
//   - The loop is the one goroutine that runs the pair machine, which makes all decisions for the
//     VM (loop.go).
//   - A period (identity.Epoch) is a span of the history in which one host wrote the disks, and
//     Head is the newest period. A generation is a version of the ownership record.
//   - Histories have parted if each of two hosts has writes that the other lacks. A host is
//     replaced if another machine has taken its name.
//   - Images are in doubt if they may lack writes. A Worth's Lost says why the images may be
//     outdated, and Restored that a person has put them there.

// historyRetry is the time between two attempts to save the history.
const historyRetry = 5 * time.Second

// history is the tracker that the pair machine updates, and what has been saved of it. Loop only.
type history struct {
	*identity.Tracker
	queued  *identity.Report // the last report that was given to the disk's worker
	yielded uint64           // see takeYield
	isAhead bool             // the history is newer than the saved records of the images
}

func (d *Driver) historyPath() string { return filepath.Join(d.state, statedir.HistoryFile) }

// readHistory returns the saved history of the VM's disks, which is empty if it is not known.
func readHistory(path string, log zerolog.Logger) (saved identity.History) {
	if err := statefile.Read(path, statedir.HistoryKind, &saved); err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn().Err(err).Msg("the history of the disks here is not known, so the VM may need --force to start from them, and a copy keeps them")
		return identity.History{}
	}
	return saved
}

// openHistory loads this host's installation ID, and returns the tracker that continues the saved
// history.
func (d *Driver) openHistory(saved identity.History) *identity.Tracker {
	id, err := statedir.LoadInstallation(d.stateDir)
	if err != nil {
		d.log.Error().Err(err).Msg("until colod is restarted, it may not tell this host from another machine of its name")
	}
	if id == "" { // without an ID, the host would keep no history
		id = cmp.Or(saved.FindInstallation(d.host), strconv.FormatUint(rand.Uint64(), 36))
	}
	t := identity.New(identity.Options{
		VM: d.cfg.Name, Self: identity.Machine{Name: d.host, Installation: id}, Run: rand.Uint64()>>16 | 1,
		HasDisks: d.disks.Replicates(), Saved: saved, IDFile: statedir.LocateInstallation(d.stateDir),
		LacksWrites: func() bool { return d.Sessions.disks().LacksWrites() },
	})
	if d.disks.Replicates() {
		t.NoteImages(d.disks.Book.Report())
	}
	d.history = history{Tracker: t, queued: t.Report()}
	t.NoteReplaced(statedir.ListReplaced(d.stateDir)...)
	return t
}

// saveHistory saves the history if it has changed. It is called on the loop, before the actions of
// a step. One such action may save the note that the disks here are current (pair.Inherit). The
// disk's worker runs its jobs in order, so it writes the history before that note. A write of the
// history that fails is repeated after historyRetry.
func (d *Driver) saveHistory() {
	h := &d.history
	r := h.Report()
	defer func() {
		// The records of the images are not saved during a takeover, which waits for the same disk.
		if state := d.loop.machine.State(); h.isAhead && state != pair.Claiming && state != pair.Promoting {
			h.isAhead = false
			d.workers.disk.do(d.disks.Book.Save)
		}
	}()
	// Nothing has changed since the last report that was queued for saving.
	if r == h.queued || h.queued != nil && r.Equals(&h.queued.History) {
		return
	}
	h.queued = r
	if h.isAhead = d.disks.Replicates(); h.isAhead {
		d.disks.Book.NoteOwn(r)
	}
	d.workers.disk.do(func() {
		if d.writeHistory(r) {
			d.loop.box.post(func() { h.NoteSaved(r) })
			return
		}
		time.AfterFunc(historyRetry, func() {
			d.loop.box.post(func() {
				if h.queued == r {
					h.queued = nil
					d.saveHistory()
				}
			})
		})
	})
}

// writeHistory writes r to the history's file, and reports whether that has worked.
func (d *Driver) writeHistory(r *identity.Report) bool {
	if r == nil {
		return true
	}
	var err error
	// A history without a period needs no file. Its floor counts only together with a period, and
	// the next ownership record raises the floor again.
	if r.Head() == "" {
		err = statefile.Remove(d.historyPath())
	} else {
		err = statefile.Write(d.historyPath(), statedir.HistoryKind, r.History)
	}
	if err := errors.Join(err, statedir.AddReplaced(d.stateDir, r.Replaced)); err != nil {
		d.log.Warn().Err(err).Msg("cannot save the history of the disks; colod tries again")
		return false
	}
	return true
}

// explainOneCopy returns a warning if only one host has the disks of a stopped VM, and otherwise
// "". It is called on the loop.
func (d *Driver) explainOneCopy() string {
	m := d.loop.machine
	r := m.Record()
	isOff := m.State() == pair.Stopped && r.Ended && !m.Deleted() && !pair.IsReleased(r)
	if !isOff || !d.disks.Replicates() || d.history.IsReplaced() {
		return ""
	}
	// holders are the hosts from whose disks the VM could start without a loss.
	var holders []string
	if m.Loses() == "" {
		holders = append(holders, d.host)
	}
	for _, name := range m.Peers() {
		switch s := m.PeerStatus(name); {
		// A listed host has sent no status, or a host still has a QEMU.
		case s == nil && slices.Contains(d.Config().Peers(d.host), name), s != nil && s.HasQEMU:
			return "" // which disks that host has is not known
		// That host reports nothing against its images.
		case s != nil && s.Images == "":
			holders = append(holders, name)
		}
	}
	if len(holders) != 1 {
		return ""
	}
	return fmt.Sprintf("only host %s has the present disks of this VM. To copy them to another host, start it: colod start %s", holders[0], d.cfg.Name)
}

// withHistory adds what is wrong with the copies of the disks to their status, which may be nil.
func (v *view) withHistory(st *api.DiskStatus) *api.DiskStatus {
	if v.parted == "" && v.oneCopy == "" {
		return st
	}
	st = cmp.Or(st, new(api.DiskStatus))
	st.Parted, st.OneCopy = v.parted, v.oneCopy
	return st
}

// copyDisks copies the disks to the session's other host. The ledger, which is this host's note
// about its images, may call them unchecked: colod cannot prove that they are as the VM left them.
// That note ends when another host has a whole copy. But a third host may still have disks of an
// earlier period, with writes that the images here have lost. So the history keeps the doubt, and
// such disks do not count as a mere older state that a copy may overwrite.
func (d *Driver) copyDisks(ctx context.Context, s *protection) error {
	doubted := d.disks.Replicates() && d.disks.Layout().Unchecked()
	err := d.disks.Copy(ctx, d.turn(), s.disks)
	if err == nil && doubted {
		d.loop.box.post(func() { d.history.Doubt() })
	}
	return err
}

// checkImages returns an error if the images here are not those with which the stopped VM last ran.
// Files that look right may belong to a host that was replaced or set back.
func (d *Driver) checkImages() error {
	if worth := d.disks.Worth(true); worth.Lost != "" && !worth.Restored {
		return errors.New(worth.Lost)
	}
	if err := d.disks.Released(); err != nil {
		return err
	}
	if v, _ := d.views.vm.ask(); v.loses != "" {
		return errors.New(v.loses)
	}
	return nil
}
