package backup

import (
	"errors"
	"io/fs"
	"os"
	"path/filepath"
	"slices"

	"colod/coordinator/api"
	"colod/coordinator/health/timeline"
)

// This file lists the backups of a VM from two sources: the site's events, and the files that this
// host can read. A place is a directory with backups (find.go), and a series is a directory with
// the regular backups of one VM (series.go).

// List returns the backups of a VM, the oldest first: those that its events name, and those among
// which a restore chooses in each of roots, and in the series of the last regular backup.
func List(vm *api.PairStatus, events []timeline.Entry, roots []string) ([]api.BackupOutcome, error) {
	all := []api.BackupOutcome{}
	for _, e := range events {
		all = slices.DeleteFunc(all, func(b api.BackupOutcome) bool {
			return e.Kind == timeline.Deleted || e.Kind == timeline.BackedUp && b.Path == e.Path && b.Node == e.Host || slices.Contains(e.Pruned, filepath.Dir(b.Path))
		})
		if e.Kind == timeline.BackedUp {
			all = append(all, api.BackupOutcome{Time: e.Time, Node: e.Host, Path: e.Path})
		}
	}
	all = slices.DeleteFunc(all, func(b api.BackupOutcome) bool {
		_, err := os.Stat(b.Path)
		return b.Node == vm.Node && errors.Is(err, fs.ErrNotExist)
	})
	var places []place
	for _, root := range roots {
		p, err := newPlace(root, vm.Pair)
		if err != nil {
			return nil, err
		}
		places = append(places, p)
	}
	if b := vm.LastBackup; b != nil && b.Error == "" {
		p, _ := newPlace(filepath.Dir(filepath.Dir(b.Path)), vm.Pair) // it may be on another host
		places = append(places, p)
	}
	for _, p := range places {
		for _, m := range p.listBackups() {
			isListed := slices.ContainsFunc(all, func(b api.BackupOutcome) bool { return canonical(b.Path) == canonical(m.images[0]) })
			if m.relateTo(Owner{Identity: vm.Identity}) != foreign && !isListed {
				all = append(all, api.BackupOutcome{Time: m.manifest.Time, Node: vm.Node, Path: m.images[0]})
			}
		}
	}
	slices.SortStableFunc(all, func(a, b api.BackupOutcome) int { return a.Time.Compare(b.Time) })
	return all, nil
}

func makeAbsolute(path string) string {
	if whole, err := filepath.Abs(path); err == nil {
		return whole
	}
	return path
}
