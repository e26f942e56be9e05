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
	"colod/coordinator/internal/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/statefile"
	"colod/internal/site/identity"
)

const (
	historyKind = "colod-history-1"
	// historyRetry is the time between two attempts to save the history.
	historyRetry = 5 * time.Second
)

// history is the tracker that the pair's machine feeds, and what was saved of it. For the loop only.
type history struct {
	*identity.Tracker
	queued  *identity.Report // the last one that was given to the disk's worker
	yielded uint64           // see takeYield
	isAhead bool             // of the records of the images
}

func (d *Driver) historyPath() string { return filepath.Join(d.state, "history") }

// readHistory returns the saved history of the VM's disks, which is empty if it is not known.
func readHistory(path string, log zerolog.Logger) (saved identity.History) {
	if err := statefile.Read(path, historyKind, &saved); err != nil && !errors.Is(err, fs.ErrNotExist) {
		log.Warn().Err(err).Msg("the history of the disks here is not known, so the VM may need --force to start from them, and a copy keeps them")
		return identity.History{}
	}
	return saved
}

// openHistory loads this host's identity.
func (d *Driver) openHistory(saved identity.History) *identity.Tracker {
	id, err := statedir.LoadInstallation(d.stateDir)
	if err != nil {
		d.log.Error().Err(err).Msg("until colod is restarted, it may not tell this host from another machine of its name")
	}
	if id == "" { // without one, the host would keep no history
		id = cmp.Or(saved.FindInstallation(d.node), strconv.FormatUint(rand.Uint64(), 36))
	}
	t := identity.New(identity.Options{
		Pair: d.cfg.Name, Self: identity.Machine{Name: d.node, Installation: id}, Run: rand.Uint64()>>16 | 1,
		HasDisks: d.disks.Replicates(), Saved: saved, IDFile: statedir.LocateInstallation(d.stateDir),
	})
	if d.disks.Replicates() {
		t.NoteImages(d.disks.Book.Report())
	}
	d.history = history{Tracker: t, queued: t.Report()}
	t.NoteReplaced(statedir.ListReplaced(d.stateDir)...)
	return t
}

// saveHistory saves the history if it has changed. It comes before the actions of a step, so the
// note that the disks here are current is never on the disk without it.
func (d *Driver) saveHistory() {
	h := &d.history
	r := h.Report()
	defer func() {
		// Not during a takeover, which waits for the same disk.
		if state := d.loop.machine.State(); h.isAhead && state != pair.Claiming && state != pair.Promoting {
			h.isAhead = false
			d.workers.disk.do(d.disks.Book.Save)
		}
	}()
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

// writeHistory reports whether r is on the disk.
func (d *Driver) writeHistory(r *identity.Report) bool {
	if r == nil {
		return true
	}
	var err error
	if r.Head() == "" { // the floor counts only with an epoch, and the next record raises it again
		err = statefile.Remove(d.historyPath())
	} else {
		err = statefile.Write(d.historyPath(), historyKind, r.History)
	}
	if err := errors.Join(err, statedir.AddReplaced(d.stateDir, r.Replaced)); err != nil {
		d.log.Warn().Err(err).Msg("cannot save the history of the disks; colod tries again")
		return false
	}
	return true
}

// explainOneCopy warns if only one host has the disks of a stopped VM. It is called on the loop.
func (d *Driver) explainOneCopy() string {
	m := d.loop.machine
	r := m.Record()
	isOff := m.State() == pair.Stopped && r.Ended && !m.Deleted() && !pair.IsReleased(r)
	if !isOff || !d.disks.Replicates() || d.history.IsReplaced() {
		return ""
	}
	var holders []string
	if m.Loses() == "" {
		holders = append(holders, d.node)
	}
	for _, name := range m.Peers() {
		switch s := m.PeerStatus(name); {
		case s == nil && slices.Contains(d.Config().Peers(d.node), name), s != nil && s.HasVM:
			return "" // what it has is not known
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

// copyDisks copies the disks to the session's other host. That ends a doubt about them only for this
// host, so the history remembers it for the others.
func (d *Driver) copyDisks(ctx context.Context, s *protection) error {
	doubted := d.disks.Replicates() && d.disks.Layout().Unchecked()
	err := d.disks.Copy(ctx, d.turn(), s.disks)
	if err == nil && doubted {
		d.loop.box.post(func() { d.history.Doubt() })
	}
	return err
}

// checkImages returns why the images here are not those of the stopped VM. Files that look right
// may be those of a machine that was replaced or set back.
func (d *Driver) checkImages() error {
	if worth := d.disks.Worth(true); worth.Lost != "" && !worth.Restored {
		return errors.New(worth.Lost)
	}
	if err := d.disks.Released(); err != nil {
		return err
	}
	if v, _ := d.views.pair.ask(); v.loses != "" {
		return errors.New(v.loses)
	}
	return nil
}
