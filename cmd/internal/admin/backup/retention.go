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

	"colod/coordinator/api"
	"colod/coordinator/host/vmfiles"
)

// This file deletes the oldest backups of a series, which is a directory with the regular backups
// of a VM. A member is one of these backups (series.go). An increment is a backup that needs an
// earlier one as its base (dependents.go).

// isRotating reports whether the VM's retention counts the backup, and may delete it. Only a mark
// of the VM's identity proves that: a random name that this site has given the VM (package vmid).
// Another site can have equal settings, and the original of a restored VM may still need its
// backups, however long it has made none.
func (m member) isRotating(vm Owner) bool { return vm.Identity.IsSameInstance(m.owner.Identity) }

// listRotating returns the backups that retention counts and may delete, the oldest first.
func listRotating(series string, vm Owner) []member {
	return slices.DeleteFunc(listSeries(series), func(m member) bool { return !m.isRotating(vm) })
}

// keepName is a file in the directory of a backup, which no host deletes then.
const keepName = "keep"

func (m member) isKept() bool {
	_, err := os.Lstat(filepath.Join(m.dir, keepName))
	return !errors.Is(err, fs.ErrNotExist)
}

// keepNeeded marks the backups that this host's VMs use as a disk or a backing file. Other hosts
// with the same share know nothing of these VMs.
func keepNeeded(stateDir string) error {
	files, err := loadNeeded(stateDir)
	for path, why := range files {
		m := member{dir: filepath.Dir(path)}
		if !imageNamed().MatchString(filepath.Base(path)) || m.isKept() {
			continue
		}
		if l, bad := readLayer(path); bad != nil || l.manifest == nil || !l.manifest.Series {
			continue
		}
		f, bad := os.OpenFile(filepath.Join(m.dir, keepName), os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if bad == nil {
			_, bad = fmt.Fprintf(f, "colod does not delete %s while this file exists: %s\n", filepath.Base(path), why)
			bad = errors.Join(bad, f.Close())
		}
		err = errors.Join(err, bad)
	}
	return err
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
// uses it as a disk or a backing file, a QEMU has it open, or it is marked with keepName.
func deleteMembers(all []member, stateDir string) (deleted []string, err error) {
	files, err := loadNeeded(stateDir)
	if err != nil && len(all) > 0 {
		return nil, err
	}
	for _, m := range all {
		if m.isKept() || slices.ContainsFunc(m.images, func(path string) bool { return files.Explain(path) != "" || vmfiles.IsLocked(path) }) {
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

// pruneSeries deletes the VM's oldest backups until keep are left, counted back from the one in
// newest. Another host may have added a later backup by now, and may have deleted that in newest.
func pruneSeries(newest string, vm Owner, keep int, stateDir string) (deleted []string, err error) {
	all := listRotating(filepath.Dir(newest), vm)
	end := 1 + slices.IndexFunc(all, func(m member) bool { return m.dir == newest })
	return deleteMembers(listExcess(all[:end], keep), stateDir)
}

// pruneBefore deletes what exceeds o.Keep before a backup, which may need the space. The new backup
// may fail, so the newest one whose checksums are right stays too. Without one, nothing is deleted.
func (o *Options) pruneBefore(ctx context.Context, series string) (deleted []string, err error) {
	all := listRotating(series, o.owner)
	excess := listExcess(all, o.Keep)
	if len(excess) == 0 || o.ConfigErr != nil {
		return nil, nil
	}
	for _, m := range slices.Backward(all) {
		b, err := Open(m.images[0], o.VM)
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
	others := slices.DeleteFunc(listSeries(series), func(m member) bool { return m.isRotating(vm) })
	if len(others) == 0 {
		return ""
	}
	last := others[len(others)-1]
	return fmt.Sprintf("%s has %d backups that may be of another VM with this name, and this site never deletes them; the newest is %s (%s)",
		series, len(others), filepath.Base(last.dir), last.owner)
}
