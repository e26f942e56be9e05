package backup

import (
	"errors"
	"fmt"
	"io/fs"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/statefile"
	"colod/internal/util/vmid"
)

const (
	outcomeKind = "colod-backup-outcome-1"
	ageKind     = "colod-backup-age-1"
)

// savedOutcome is kept by the VM's name, and so may be that of a deleted VM.
type savedOutcome struct {
	api.BackupOutcome
	VM string `json:"vm,omitempty"` // its ID; earlier releases write none
}

// savedAge is the time from which the wait for the next backup counts.
type savedAge struct {
	VM   string    `json:"vm"`
	Time time.Time `json:"time"`
	Made bool      `json:"made"` // a backup succeeded then; otherwise the first one has been due since then
}

// overdueAfter lets one night fail. The second one has had its last attempt by then.
const overdueAfter = 53 * time.Hour

func (k *Backups) identify() *vmid.VMIdentity {
	if k.Identity == nil {
		return nil
	}
	return k.Identity()
}

// NoteOutcome keeps how a regular backup has ended, for the status and for messages.
func (k *Backups) NoteOutcome(o api.BackupOutcome) {
	k.noting.Lock()
	defer k.noting.Unlock()
	saved := &savedOutcome{o, k.identify().String()}
	if o.Error != "" {
		k.Log.Error().Str("error", o.Error).Msg("a regular backup has failed")
		if age := k.findAge(); age != nil { // the outcome that is replaced may be the only one that has it
			k.saveAge(age)
		}
	} else {
		k.saveAge(&savedAge{VM: saved.VM, Time: o.Time, Made: true})
	}
	k.outcome.Store(saved)
	if err := statefile.Write(k.OutcomePath, outcomeKind, saved); err != nil {
		k.Log.Warn().Err(err).Msg("the outcome of the backup is forgotten when colod restarts")
	}
}

func (k *Backups) saveAge(age *savedAge) {
	k.age.Store(age)
	if err := statefile.Write(k.AgePath, ageKind, age); err != nil {
		k.Log.Warn().Err(err).Msg("the age of the newest backup is forgotten when colod restarts")
	}
}

// LoadOutcome reads what an earlier colod has noted.
func (k *Backups) LoadOutcome() {
	read := func(path, kind string, v any) bool {
		err := statefile.Read(path, kind, v)
		if err != nil && !errors.Is(err, fs.ErrNotExist) {
			k.Log.Warn().Err(err).Msg("the outcome of the last backup is not known")
		}
		return err == nil
	}
	if o := new(savedOutcome); read(k.OutcomePath, outcomeKind, o) {
		k.outcome.Store(o)
	}
	if age := new(savedAge); read(k.AgePath, ageKind, age) {
		k.age.Store(age)
	}
}

// Outcome is that of the VM's last regular backup of which this node knows; nil if there was none.
func (k *Backups) Outcome() *api.BackupOutcome {
	if o := k.outcome.Load(); o != nil && !k.identify().Disowns(o.VM, o.Time) {
		return &o.BackupOutcome
	}
	return nil
}

// findAge returns nil if the VM has no backup, and none has been due yet.
func (k *Backups) findAge() *savedAge {
	id, age := k.identify(), k.age.Load()
	if age != nil && id.Disowns(age.VM, age.Time) {
		age = nil
	}
	if o := k.Outcome(); o != nil && o.Error == "" && (age == nil || o.Time.After(age.Time)) { // noted by an earlier release
		return &savedAge{VM: id.String(), Time: o.Time, Made: true}
	}
	return age
}

func (k *Backups) isDue() bool { return k.replicates() && k.IsNightly != nil && k.IsNightly() }

// WatchAge notes since when a VM's first backup is due, until k.Ctx ends. A restart of colod must
// not begin that wait again.
func (k *Backups) WatchAge() {
	t := time.NewTicker(time.Minute)
	defer t.Stop()
	for {
		select {
		case <-k.Ctx.Done():
			return
		case <-t.C:
		}
		k.noting.Lock()
		if k.isDue() && k.findAge() == nil {
			k.saveAge(&savedAge{VM: k.identify().String(), Time: time.Now()})
		}
		k.noting.Unlock()
	}
}

// ExplainOverdue says since when the VM's nightly backups are missing, whatever the cause; "" if
// they are not. It goes by the time alone, because a run that hangs or never starts reports nothing.
func (k *Backups) ExplainOverdue() string {
	age := k.findAge()
	if age == nil || !k.isDue() || time.Since(age.Time) < overdueAfter {
		return ""
	}
	const cure = "see systemctl status colod-nightly.timer and journalctl -u colod-nightly on node "
	since := age.Time.Local().Format("2006-01-02 15:04")
	if !age.Made {
		return fmt.Sprintf("no backup was made, although nightly backups are on since %s: %s%s", since, cure, k.Node)
	}
	return fmt.Sprintf("the newest backup that this host knows is from %s: %s%s", since, cure, k.Node)
}
