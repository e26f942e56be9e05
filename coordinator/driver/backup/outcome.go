package backup

import (
	"errors"
	"io/fs"

	"colod/coordinator/api"
	"colod/internal/util/statefile"
)

// This file remembers how the VM's last regular backup has ended, also across a restart of colod. A
// regular backup is one whose command reports its outcome to the daemon, such as the nightly one. A
// VM's identity (package vmid) distinguishes it from an earlier VM of the same name.

const outcomeKind = "colod-backup-outcome-1"

// savedOutcome is the stored outcome of a regular backup. It is stored under the VM's name, so it
// may belong to a deleted VM of the same name.
type savedOutcome struct {
	api.BackupOutcome
	VM string `json:"vm,omitempty"` // the VM's ID; an outcome without one is judged by its time
}

// NoteOutcome stores how a regular backup has ended, for the status and for notifications.
func (k *Backups) NoteOutcome(o api.BackupOutcome) {
	k.noting.Lock()
	defer k.noting.Unlock()
	saved := &savedOutcome{o, k.Identity().String()}
	if o.Error != "" {
		k.Log.Error().Str("error", o.Error).Msg("a regular backup has failed")
	}
	k.Age.Note(o)
	k.outcome.Store(saved)
	if err := statefile.Write(k.OutcomePath, outcomeKind, saved); err != nil {
		k.Log.Warn().Err(err).Msg("the outcome of the backup is forgotten when colod restarts")
	}
}

// LoadOutcome reads the outcome that an earlier colod has stored.
func (k *Backups) LoadOutcome() {
	o := new(savedOutcome)
	if err := statefile.Read(k.OutcomePath, outcomeKind, o); err == nil {
		k.outcome.Store(o)
	} else if !errors.Is(err, fs.ErrNotExist) {
		k.Log.Warn().Err(err).Msg("the outcome of the last backup is not known")
	}
}

// Outcome returns the outcome of the VM's last regular backup that this host knows of; nil if there
// was none.
func (k *Backups) Outcome() *api.BackupOutcome {
	if o := k.outcome.Load(); o != nil && !k.Identity().Disowns(o.VM, o.Time) {
		return &o.BackupOutcome
	}
	return nil
}
