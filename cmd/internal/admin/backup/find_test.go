package backup

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/internal/test/must"
)

// backupTree is a directory as backup.to names it, with the nightly and requested backups of web1.
type backupTree struct {
	t                        *testing.T
	root, nightly, requested string
}

func newBackupTree(t *testing.T) backupTree {
	root := t.TempDir()
	return backupTree{t, root, filepath.Join(root, "web1"), filepath.Join(root, requestedDir, "web1")}
}

func onDay(n int) time.Time { return time.Date(2026, 1, n, 2, 0, 0, 0, time.UTC) }

func (b backupTree) add(series string, day int) (dir string) {
	dir = filepath.Join(series, onDay(day).Format(seriesTime))
	fakeBackup(b.t, dir, onDay(day), true)
	return dir
}

// expectNewest checks that a restore takes the backup of that day, and that a list ends with it.
func (b backupTree) expectNewest(day int) {
	b.t.Helper()
	vm := Owner{Identity: newVM("ours")}
	for _, path := range []string{b.root, b.nightly, b.nightly + "/"} {
		for _, owner := range []*Owner{nil, &vm} {
			if got, err := OpenFor(path, "web1", owner); err != nil || got.Time.Day() != day {
				b.t.Errorf("restore from %s: %+v, %v; want day %d", path, got, err, day)
			}
		}
		all, err := List(&api.PairStatus{Pair: "web1", Identity: vm.Identity}, nil, []string{path})
		if err != nil || len(all) == 0 || all[len(all)-1].Time.Day() != day {
			b.t.Errorf("list of %s: %+v, %v; want day %d", path, all, err, day)
		}
	}
}

func TestNewestOfNightlyAndRequested(t *testing.T) {
	b := newBackupTree(t)
	b.add(b.requested, 1) // before the first night
	b.expectNewest(1)
	b.add(b.nightly, 2)
	b.expectNewest(2)
	b.add(b.requested, 3)
	b.expectNewest(3)
	if got, err := Open(b.nightly, "web1-test"); err != nil || got.Time.Day() != 3 {
		t.Errorf("under a new name: %+v, %v", got, err)
	}
	fakeBackupOf(t, filepath.Join(b.requested, onDay(4).Format(seriesTime)), onDay(4), true, newVM("a namesake"), nil)
	if got, err := OpenFor(b.nightly, "web1", &Owner{Identity: newVM("ours")}); err != nil || got.Time.Day() != 3 {
		t.Errorf("beside a namesake: %+v, %v", got, err)
	}
	if _, err := Open(filepath.Join(b.root, "db1"), "db1"); !os.IsNotExist(err) {
		t.Errorf("a VM without backups: %v", err)
	}
}

// TestNewestIsUnusable: a damaged backup is never passed over. An unfinished one is, with a note.
func TestNewestIsUnusable(t *testing.T) {
	for _, lastIsRequested := range []bool{true, false} {
		b := newBackupTree(t)
		first, second := b.requested, b.nightly
		if lastIsRequested {
			first, second = second, first
		}
		older, last := b.add(first, 1), b.add(second, 2)
		image := filepath.Join(last, "web1-disk0.qcow2")
		must.OK(t, os.Truncate(image, 120))
		if _, err := Open(b.nightly, "web1"); err == nil || !strings.Contains(err.Error(), "such as "+older) {
			t.Errorf("%s is cut off: %v", image, err)
		}
		must.OK(t, os.Rename(image, part(image)))
		must.OK(t, os.Remove(filepath.Join(last, "web1-disk1.qcow2")))
		b.expectNewest(1)
		if got, err := Open(b.nightly, "web1"); err != nil || len(got.Unfinished) != 1 || got.Unfinished[0] != last {
			t.Errorf("%s is unfinished: %+v, %v", last, got, err)
		}
	}
}

// TestNewestIsAnIncrement: backups with names of the user's choice count too.
func TestNewestIsAnIncrement(t *testing.T) {
	monday, tuesday, _ := days()
	dir := t.TempDir()
	base, increment := filepath.Join(dir, "monday.qcow2"), filepath.Join(dir, "a-tuesday.qcow2")
	must.OK(t, backUp(t, Options{To: base}, monday))
	must.OK(t, backUp(t, Options{To: increment, Base: base}, tuesday))
	restores(t, dir, tuesday)
	if all, err := List(&api.PairStatus{Pair: "web1"}, nil, []string{dir}); err != nil || len(all) != 2 {
		t.Errorf("the list: %+v, %v", all, err)
	}
	must.OK(t, os.Truncate(increment, 120))
	refused(t, dir, "such as "+base)
}
