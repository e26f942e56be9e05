package backup

import (
	"errors"
	"io/fs"

	"colod/coordinator/api"
	"colod/coordinator/statefile"
)

const outcomeKind = "colod-backup-outcome-1"

// NoteOutcome keeps how a regular backup has ended, for the status and for messages.
func (k *Backups) NoteOutcome(o api.BackupOutcome) {
	k.noting.Lock()
	defer k.noting.Unlock()
	k.outcome.Store(&o)
	if o.Error != "" {
		k.Log.Error().Str("error", o.Error).Msg("a regular backup has failed")
	}
	if err := statefile.Write(k.OutcomePath, outcomeKind, o); err != nil {
		k.Log.Warn().Err(err).Msg("the outcome of the backup is forgotten when colod restarts")
	}
}

// LoadOutcome reads what an earlier colod has noted.
func (k *Backups) LoadOutcome() {
	o := new(api.BackupOutcome)
	if err := statefile.Read(k.OutcomePath, outcomeKind, o); err == nil {
		k.outcome.Store(o)
	} else if !errors.Is(err, fs.ErrNotExist) {
		k.Log.Warn().Err(err).Msg("the outcome of the last backup is not known")
	}
}

// Outcome is that of the last regular backup of which this node knows; nil if there was none.
func (k *Backups) Outcome() *api.BackupOutcome { return k.outcome.Load() }
