package coordinator

import (
	"time"

	"colod/coordinator/host/backupdir"
	"colod/internal/util/bounded"
)

// This file watches the directory of the nightly backups (the key backup.to), which is often on a
// network share. If the share were not mounted, a backup would fill the host's own disk instead.

// backupMountInterval is the pause between two looks at the mount of backup.to.
const backupMountInterval = 5 * time.Second

// watchBackupMount notes on which mount backup.to is. So this host's first backup already fails if
// the share is gone, however the key was set and whoever has mounted the share.
func (d *Daemon) watchBackupMount() {
	for hasWarned := false; d.ctx.Err() == nil; _ = bounded.Sleep(d.ctx, backupMountInterval) {
		dir := d.roster.Applied().Backup.To
		if dir == "" {
			continue
		}
		err := backupdir.NoteMount(dir, d.cfg.StateDir)
		if err != nil && !hasWarned {
			d.log.Warn().Err(err).Msg("cannot note the mount of backup.to, so a backup may not notice that it is missing")
		}
		hasWarned = err != nil
	}
}
