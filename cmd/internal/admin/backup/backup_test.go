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

// TestPlaces: where the images go, for each way to name the place; what is there already is only
// replaced if that was asked for.
func TestPlaces(t *testing.T) {
	one := &api.BackupSnapshot{Pair: "web1", Disks: []api.BackupDisk{{Disk: 0}}}
	two := &api.BackupSnapshot{Pair: "web1", Disks: []api.BackupDisk{{Disk: 0}, {Disk: 2}}}
	for _, c := range []struct {
		to      string
		replace bool
		disks   *api.BackupSnapshot
		want    string // names, or a part of the error
	}{
		{"new.qcow2", false, one, "new.qcow2"},
		{"new/", false, one, "new/web1-disk0.qcow2"},
		{"new", false, two, "new/web1-disk0.qcow2 new/web1-disk2.qcow2"},
		{"dir", false, one, "web1-disk0.qcow2 exists"},
		{"dir", true, one, "dir/web1-disk0.qcow2"},
		{"file", false, one, "file exists"},
		{"file", true, one, "file"},
		{"file", true, two, "name a directory"},
		{"nowhere/file", false, one, "nowhere does not exist: make it first"},
		{"file/below", false, one, "not a directory"},
		{"link", true, one, "dir/web1-disk0.qcow2"},
		{"link", false, one, "link exists"},
		{"gone", true, one, "gone is a link to nowhere, which does not exist"},
	} {
		dir := t.TempDir()
		for _, name := range []string{"file", "dir/web1-disk0.qcow2"} {
			must.OK(t, os.MkdirAll(filepath.Dir(filepath.Join(dir, name)), 0o755))
			must.OK(t, os.WriteFile(filepath.Join(dir, name), nil, 0o600))
		}
		for name, to := range map[string]string{"link": "dir/web1-disk0.qcow2", "gone": "nowhere"} {
			must.OK(t, os.Symlink(to, filepath.Join(dir, name)))
		}
		o := Options{To: dir + "/" + c.to, Replace: c.replace}
		err := o.look()
		var got []string
		if err == nil {
			got, err = o.files(c.disks)
		}
		said := strings.ReplaceAll(strings.Join(got, " "), dir+"/", "")
		if err != nil {
			said = err.Error()
		}
		if said != c.want && (err == nil || !strings.Contains(said, c.want)) {
			t.Errorf("%s, replace %v, %d disks: %q, want %q", c.to, c.replace, len(c.disks.Disks), said, c.want)
		}
	}
}

// TestStandardOutput: a pipe would get colod's own line, and a file "-" the backup.
func TestStandardOutput(t *testing.T) {
	if err := (&Options{To: "-"}).look(); err == nil || !strings.Contains(err.Error(), "standard output") {
		t.Errorf("%v", err)
	}
}

// TestSameName: of two backups that are written to one name, only the later one may end up there.
func TestSameName(t *testing.T) {
	path := filepath.Join(t.TempDir(), "vm.qcow2")
	var all [2]Options
	for i := range all {
		f, err := all[i].create(path)
		must.OK(t, err)
		defer f.Close()
	}
	if err := all[0].own(path); err == nil {
		t.Error("the first backup takes the file of the second for its own")
	}
	must.OK(t, all[1].own(path))
}

// TestPace: readers together stay below the rate, and a pause is not made up for.
func TestPace(t *testing.T) {
	at := time.Unix(1000, 0)
	p := &pace{rate: 1000}
	for i, want := range []time.Duration{500 * time.Millisecond, time.Second, 1500 * time.Millisecond} {
		if got := p.wait(at, 500); got != want {
			t.Errorf("part %d waits %v, want %v", i, got, want)
		}
	}
	if got := p.wait(at.Add(time.Minute), 500); got != 500*time.Millisecond {
		t.Errorf("after a pause: %v", got)
	}
	if got := new(pace).wait(at, 1<<30); got != 0 {
		t.Errorf("without a rate: %v", got)
	}
}
