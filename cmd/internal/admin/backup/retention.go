package backup

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"path/filepath"
	"slices"
	"time"

	"colod/coordinator/api"
	"colod/internal/site/vmfiles"
)

// originalSilence is how long the original of a restored VM must have made no backup before it
// counts as lost. Until then the restore may have been a drill, and the original needs its backups.
const originalSilence = 48 * time.Hour

// listRotating returns the backups that retention counts and may delete, the oldest first.
func listRotating(series string, vm Owner, now time.Time) []member {
	all, least := listSeries(series), own
	if id := vm.Identity; id != nil && !id.Restored.IsZero() {
		least = ancestor
		if now.Sub(id.Restored) < originalSilence || slices.ContainsFunc(all, func(m member) bool { return m.relateTo(vm) == twin }) {
			least = own
		}
		// Backups without an ID from before the restore are the original's too.
		all = slices.DeleteFunc(all, func(m member) bool {
			return least == own && m.owner.Identity == nil && m.manifest.Time.Before(id.Restored)
		})
	}
	return slices.DeleteFunc(all, func(m member) bool { return m.relateTo(vm) < least })
}

// isBase reports whether an increment needs the backup.
func (m member) isBase() bool {
	return slices.ContainsFunc(m.images, func(path string) bool { return len(dependents(path)) > 0 })
}

// listExcess returns all but the newest keep of the backups, without those that an increment needs.
func listExcess(all []member, keep int) []member {
	return slices.DeleteFunc(slices.Clone(all[:max(len(all)-keep, 0)]), member.isBase)
}

// loadNeeded returns the files that this host's VMs need. Without stateDir, it asks the usual one.
// Only root and colod may read the list, so it is empty for other users.
func loadNeeded(stateDir string) (vmfiles.Files, error) {
	files, err := vmfiles.Load(cmp.Or(stateDir, "/var/lib/colod"), "")
	if errors.Is(err, fs.ErrPermission) {
		return nil, nil
	}
	return files, err
}

// deleteMembers returns the directories of those that it has deleted. A backup stays while a VM
// uses it as a disk or a backing file, or a QEMU has it open.
func deleteMembers(all []member, stateDir string) (deleted []string, err error) {
	files, err := loadNeeded(stateDir)
	if err != nil && len(all) > 0 {
		return nil, err
	}
	for _, m := range all {
		if slices.ContainsFunc(m.images, func(path string) bool { return files.Explain(path) != "" || vmfiles.IsLocked(path) }) {
			continue
		}
		for _, path := range m.images {
			if err := os.Remove(path); err != nil {
				return deleted, err
			}
			os.Remove(dependentsList(path))
		}
		closeMember(m.dir) // it stays if somebody has put other files there
		deleted = append(deleted, m.dir)
	}
	return deleted, nil
}

// pruneSeries deletes the VM's oldest backups until keep are left. The one in newest stays,
// whatever the clock says.
func pruneSeries(newest string, vm Owner, keep int, stateDir string) (deleted []string, err error) {
	older := slices.DeleteFunc(listRotating(filepath.Dir(newest), vm, time.Now()), func(m member) bool { return m.dir == newest })
	return deleteMembers(listExcess(older, keep-1), stateDir)
}

// pruneBefore deletes what exceeds o.Keep before a backup, which may need the space. The new backup
// may fail, so the newest one whose checksums are right stays too. Without one, nothing is deleted.
func (o *Options) pruneBefore(ctx context.Context, series string) (deleted []string, err error) {
	all := listRotating(series, o.vm, time.Now())
	excess := listExcess(all, o.Keep)
	if len(excess) == 0 || o.ConfigErr != nil {
		return nil, nil
	}
	for _, m := range slices.Backward(all) {
		b, err := Open(m.images[0], o.Pair)
		if err == nil {
			err = b.Check(ctx, func(d *Disk, done int64) {
				if o.Progress != nil {
					o.Progress(d.Path, api.BackupProgress{Disk: d.Disk, Phase: api.BackupChecking, Done: done, Total: d.Size})
				}
			})
		}
		if err == nil {
			return deleteMembers(slices.DeleteFunc(excess, func(e member) bool { return e.dir == m.dir }), o.StateDir)
		}
	}
	return nil, ctx.Err()
}

// describeOthers tells of the backups in a series that take space and that the VM's retention
// leaves alone; "" if there are none.
func describeOthers(series string, vm Owner) string {
	others := slices.DeleteFunc(listSeries(series), func(m member) bool { return m.relateTo(vm) >= ancestor })
	if len(others) == 0 {
		return ""
	}
	last := others[len(others)-1]
	return fmt.Sprintf("%s has %d backups that may be of another VM with this name, and this site never deletes them; the newest is %s (%s)",
		series, len(others), filepath.Base(last.dir), last.owner)
}
