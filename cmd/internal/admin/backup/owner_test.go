package backup

import (
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/internal/test/must"
	"colod/internal/vmid"
)

func newVM(id string) *vmid.VMIdentity { return &vmid.VMIdentity{ID: id, Marks: []string{id}} }

// describeVM is a VM with that last byte of its MAC address, on hosts in that network.
func describeVM(mac, network int, size string) *api.BackupMachine {
	return &api.BackupMachine{Config: fmt.Sprintf(`{"name": "web1", "vm": {"memory": "1G"}, "disks": [{"path": "/a", "size": %q}],
"nodes": [{"name": "a", "address": "10.0.%d.1:7420"}, {"name": "b", "address": "10.0.%[2]d.2:7420"}],
"network": {"bridge": "br0", "tap": "vm0", "mac": "52:54:00:00:00:%02x"}}`, size, network, mac)}
}

// TestWhoseBackup: what a VM does with one backup of today in its series.
func TestWhoseBackup(t *testing.T) {
	now, same := time.Now(), describeVM(1, 1, "1G")
	made := now.Add(-100 * time.Hour)
	restored := func(ago time.Duration) *vmid.VMIdentity {
		return &vmid.VMIdentity{ID: "x", Marks: []string{"y"}, Restored: now.Add(-ago)}
	}
	for name, c := range map[string]struct {
		vm, of                   *vmid.VMIdentity
		machine                  *api.BackupMachine
		counts, deleted, refused bool
	}{
		"its own":                         {newVM("x"), newVM("x"), same, true, true, false},
		"its own, with another MAC":       {newVM("x"), newVM("x"), describeVM(2, 2, "2G"), true, true, false},
		"from before the hosts met":       {&vmid.VMIdentity{ID: "x", Marks: []string{"x", "y"}}, newVM("y"), same, true, true, false},
		"a namesake's with the same file": {newVM("x"), newVM("y"), same, false, false, true},
		"a backup without an ID":          {newVM("x"), nil, same, true, false, false},
		"a VM without an ID":              {nil, newVM("x"), same, true, false, false},
		"an old one with another MAC":     {newVM("x"), nil, describeVM(2, 1, "1G"), false, false, true},
		"an old one of other hosts":       {newVM("x"), nil, describeVM(1, 2, "1G"), false, false, false},
		"an old one with another disk":    {newVM("x"), nil, describeVM(1, 1, "2G"), false, false, false},
		"an old one without description":  {newVM("x"), nil, nil, false, false, false},
		"an old one of a deleted VM":      {&vmid.VMIdentity{ID: "x", Marks: []string{"x"}, Since: now}, nil, same, false, false, true},
		"the original's, after a drill":   {restored(time.Hour), newVM("x"), same, false, false, false},
		"the silent original's":           {restored(50 * time.Hour), newVM("x"), same, false, false, false},
		"the living original's":           {restored(200 * time.Hour), newVM("x"), same, false, false, false},
		"a restored copy's":               {newVM("x"), restored(200 * time.Hour), same, false, false, false},
	} {
		series, vm := t.TempDir(), NewOwner(c.vm, same)
		dir := filepath.Join(series, made.Format(seriesTime))
		fakeBackupOf(t, dir, made, true, c.of, c.machine)
		b, err := OpenFor(series, "web1", &vm)
		must.OK(t, err)
		counts, warns := hasDay(series, vm, made), describeOthers(series, vm) != ""
		newest := filepath.Join(series, now.Format(seriesTime))
		fakeBackupOf(t, newest, now, true, c.vm, same)
		deleted, err := pruneSeries(newest, vm, 1, t.TempDir())
		must.OK(t, err)
		if counts != c.counts || (len(deleted) > 0) != c.deleted || vm.IsForeign(b) != c.refused || warns == c.deleted {
			t.Errorf("%s: counts %v, deleted %q, refused %v, warns %v", name, counts, deleted, vm.IsForeign(b), warns)
		}
	}
}

// TestSharedSeries: each VM finds its own newest backup, and a host without the VM does not guess.
func TestSharedSeries(t *testing.T) {
	day := func(n int) time.Time { return time.Date(2026, 1, n, 2, 0, 0, 0, time.UTC) }
	series, same := t.TempDir(), describeVM(1, 1, "1G")
	dir := func(n int) string { return filepath.Join(series, day(n).Format(seriesTime)) }
	add := func(n int, vm *vmid.VMIdentity) { fakeBackupOf(t, dir(n), day(n), true, vm, same) }
	expect := func(id *vmid.VMIdentity, n int) {
		t.Helper()
		var vm *Owner
		if id != nil {
			vm = &Owner{id, NewOwner(nil, same).Config}
		}
		b, err := OpenFor(series, "web1", vm)
		if n == 0 && (err == nil || !strings.Contains(err.Error(), "VMs with one name")) || n > 0 && (err != nil || b.Time.Day() != n) {
			t.Errorf("%+v gets %+v, %v; want day %d", id, b, err, n)
		}
	}
	copied := &vmid.VMIdentity{ID: "x", Marks: []string{"z"}, Restored: day(3)}
	add(1, nil)
	add(2, newVM("x"))
	expect(newVM("set up again"), 2)
	expect(copied, 2)
	add(4, copied)
	expect(nil, 4)
	add(5, newVM("x"))
	expect(nil, 0)
	add(6, newVM("y"))
	expect(newVM("x"), 5)
	expect(copied, 4)
	expect(newVM("y"), 6)
	if old := listRotating(series, Owner{copied, NewOwner(nil, same).Config}); len(old) != 1 || old[0].dir != dir(4) {
		t.Errorf("the copy of a living VM may delete %d backups", len(old))
	}
}

// TestBackupsAtOneTime: namesakes get different directories, and neither removes the other's,
// even after a day without a write.
func TestBackupsAtOneTime(t *testing.T) {
	series, now := t.TempDir(), time.Now()
	var dirs []string
	for _, vm := range []Owner{{Identity: newVM("x")}, {Identity: newVM("y")}, {}, {}} {
		dir, err := addMember(series, vm, now)
		must.OK(t, err)
		must.OK(t, os.WriteFile(filepath.Join(dir, part("web1-disk0.qcow2")), nil, 0o600))
		dirs = append(dirs, dir)
	}
	for _, path := range []string{filepath.Join(dirs[3], part("web1-disk0.qcow2")), dirs[3]} {
		must.OK(t, os.Chtimes(path, now, now.Add(-24*time.Hour)))
	}
	if sweepSeries(series, Owner{Identity: newVM("x")}); !slices.Equal(memberDirs(series), dirs[1:]) {
		t.Errorf("of %q, %q are left", dirs, memberDirs(series))
	}
}
