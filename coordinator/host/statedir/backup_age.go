package statedir

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"sync"
	"sync/atomic"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/api"
	"colod/internal/util/statefile"
	"colod/internal/vmid"
)

// This file notices that a VM's nightly backups are missing, by the age of the newest one.

const ageKind = "colod-backup-age-1"

// savedAge is the time from which the wait for the next backup counts.
type savedAge struct {
	VM   string    `json:"vm"` // the VM's ID, because a later VM may have the same name
	Time time.Time `json:"time"`
	// Made says that a backup succeeded at Time. Otherwise the first backup has been due since
	// then.
	Made bool `json:"made"`
}

// overdueAfter is the age from which backups count as missing. One night may fail, and by then the
// second night has had its last attempt.
const overdueAfter = 53 * time.Hour

// BackupWatch keeps the time of one VM's newest backup.
type BackupWatch struct {
	Host string
	Path string // of the file that keeps the time
	Log  zerolog.Logger

	Identity func() *vmid.VMIdentity   // of the VM; returns nil while it is not known
	IsDue    func() bool               // whether the site makes nightly backups of this VM
	Outcome  func() *api.BackupOutcome // of the last regular backup; nil if there was none

	noting sync.Mutex // held while the time is written
	age    atomic.Pointer[savedAge]
}

// Load reads what an earlier colod has noted.
func (w *BackupWatch) Load() {
	age := new(savedAge)
	if err := statefile.Read(w.Path, ageKind, age); err == nil {
		w.age.Store(age)
	} else if !errors.Is(err, fs.ErrNotExist) {
		w.Log.Warn().Err(err).Msg("the age of the newest backup is not known")
	}
}

// Note is called with a new outcome, before w.Outcome returns it. A nil BackupWatch ignores it.
func (w *BackupWatch) Note(o api.BackupOutcome) {
	if w == nil {
		return
	}
	w.noting.Lock()
	defer w.noting.Unlock()
	if o.Error == "" {
		w.saveAge(&savedAge{VM: w.Identity().String(), Time: o.Time, Made: true})
	} else if age := w.findAge(); age != nil {
		// This backup has failed. Save the time of the last good one, because it may be only in the
		// outcome that is about to be replaced.
		w.saveAge(age)
	}
}

func (w *BackupWatch) saveAge(age *savedAge) {
	w.age.Store(age)
	if err := statefile.Write(w.Path, ageKind, age); err != nil {
		w.Log.Warn().Err(err).Msg("the age of the newest backup is forgotten when colod restarts")
	}
}

// findAge returns the time from which the wait for the next backup counts. It returns nil if the VM
// has no backup, and none has been due yet.
func (w *BackupWatch) findAge() *savedAge {
	id, age := w.Identity(), w.age.Load()
	// Ignore a time that was stored for an earlier VM with this name.
	if age != nil && id.Disowns(age.VM, age.Time) {
		age = nil
	}
	// A state directory can have an outcome without an age.
	if o := w.Outcome(); o != nil && o.Error == "" && (age == nil || o.Time.After(age.Time)) {
		return &savedAge{VM: id.String(), Time: o.Time, Made: true}
	}
	return age
}

// Run notes since when a VM's first backup is due, until ctx ends. A restart of colod must
// not begin that wait again.
func (w *BackupWatch) Run(ctx context.Context) {
	t := time.NewTicker(time.Minute)
	defer t.Stop()
	for {
		select {
		case <-ctx.Done():
			return
		case <-t.C:
		}
		w.noting.Lock()
		if w.IsDue() && w.findAge() == nil {
			w.saveAge(&savedAge{VM: w.Identity().String(), Time: time.Now()})
		}
		w.noting.Unlock()
	}
}

// ExplainOverdue says since when the VM's nightly backups are missing, whatever the cause; "" if
// they are not. It goes by the time alone, because a run that hangs or never starts reports
// nothing.
func (w *BackupWatch) ExplainOverdue() string {
	age := w.findAge()
	if age == nil || !w.IsDue() || time.Since(age.Time) < overdueAfter {
		return ""
	}
	const cure = "see systemctl status colod-nightly.timer and journalctl -u colod-nightly on host "
	since := age.Time.Local().Format("2006-01-02 15:04")
	if !age.Made {
		return fmt.Sprintf("no backup was made, although nightly backups are on since %s: %s%s", since, cure, w.Host)
	}
	return fmt.Sprintf("the newest backup that this host knows is from %s: %s%s", since, cure, w.Host)
}
