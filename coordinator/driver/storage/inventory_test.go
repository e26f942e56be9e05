package storage

import (
	"errors"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
	"colod/coordinator/pair/identity"
	"colod/internal/test/must"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

func listKinds(items []api.KeptImage) (kinds []string) {
	for _, item := range items {
		kinds = append(kinds, item.Kind)
	}
	return kinds
}

// The status has the inventory, and so does a host that has left the site and has no daemon.
func TestInventory(t *testing.T) {
	dir := t.TempDir()
	cfg := &config.Config{Node: "a", StateDir: dir, Backup: config.Backup{To: filepath.Join(dir, "backups")}}
	image := filepath.Join(dir, "image")
	must.OK(t, errors.Join(os.WriteFile(image, []byte("data"), 0o600), os.WriteFile(image+".undamaged", nil, 0o600), os.MkdirAll(cfg.Backup.To+"/g", 0o700)))
	k := newTestPair().disks(t, &disk.Layout{
		Dir: filepath.Join(dir, "disks", "g"), Disks: []disk.Disk{{Path: image, Format: disk.Raw, Size: 1 << 20, Kind: disk.Replicated}},
	})
	k.Opened()
	k.Left()
	for name, hosts := range map[string][]string{"alone": nil, "shared": {"b"}} {
		s := disk.Saved{Format: 1, ID: name, Name: name, Nodes: hosts, Disks: []disk.SavedDisk{{Format: disk.Raw}}}
		must.OK(t, k.layout.MayReceive(&s))
		f, err := k.layout.Receiving(&s, &s.Disks[0])
		must.OK(t, errors.Join(err, f.Close(), k.layout.Keep(&s)))
	}
	k.NoteBackup(&api.BackupOutcome{Path: cfg.Backup.To + "/g/1.qcow2"})
	k.noteVerified(&api.DisksVerified{Primary: "a", Secondary: "b", Differs: 64 << 10})

	want := []string{"", api.KeptDiffering, api.KeptSnapshot, api.KeptBackups}
	if st := k.Status(); !slices.Equal(listKinds(st.Kept), want[:1]) || !slices.Equal(listKinds(st.OnlyHere), want[1:]) {
		t.Errorf("the status has %+v and %+v", st.Kept, st.OnlyHere)
	}
	// Host b may have been erased since it got the snapshot "shared".
	if all := ListHostInventory(cfg); !slices.Equal(listKinds(all), append(want, api.KeptSnapshot)) || all[len(want)].Path != image+".snapshots" {
		t.Errorf("without a daemon: %+v", all)
	}
	k.Book.BeginCopy(nil)
	if all := ListHostInventory(cfg); !slices.Contains(listKinds(all), api.KeptUnfinished) {
		t.Errorf("after an interrupted copy: %+v", all)
	}
}

// A host that is to be erased names the images on which the VM last ran alone.
func TestInventoryHasNewestImages(t *testing.T) {
	dir := t.TempDir()
	image := filepath.Join(dir, "image")
	must.OK(t, os.WriteFile(image, []byte("data"), 0o600))
	k := newTestPair().disks(t, &disk.Layout{
		Dir: filepath.Join(dir, "disks", "g"), Disks: []disk.Disk{{Path: image, Format: disk.Raw, Size: 1 << 20, Kind: disk.Replicated}},
	})
	k.Opened()
	k.Left()
	cfg, history := &config.Config{Node: "a", StateDir: dir}, filepath.Join(dir, "pairs", "g", statedir.HistoryFile)
	for other, want := range map[identity.Epoch][]string{"2.y": nil, "1.x": {api.KeptNewest}} {
		h := identity.History{Epochs: []identity.Epoch{"1.x", "2.y"}, Holders: []identity.Holder{
			{Machine: identity.Machine{Name: "a"}, Epoch: "2.y"}, {Machine: identity.Machine{Name: "b"}, Epoch: other},
		}}
		must.OK(t, statefile.Write(history, statedir.HistoryKind, h))
		if all := ListHostInventory(cfg); !slices.Equal(listKinds(all), want) {
			t.Errorf("host b has the epoch %s: %+v", other, all)
		}
	}
	must.OK(t, os.WriteFile(history, []byte("damaged"), 0o600))
	if all := ListHostInventory(cfg); len(all) != 1 || all[0].Path != image {
		t.Errorf("with a damaged history: %+v", all)
	}
	must.OK(t, errors.Join(os.Remove(history), k.layout.Promoting()))
	if all := ListHostInventory(cfg); len(all) != 2 || all[0].Path != k.layout.Dir || all[1].Path != image {
		t.Errorf("after a takeover: %+v", all)
	}
	must.OK(t, os.WriteFile(filepath.Join(k.layout.Dir, "ledger.json"), []byte("damaged"), 0o600))
	if all := ListHostInventory(cfg); len(all) != 2 {
		t.Errorf("with a damaged ledger: %+v", all)
	}
}

// A host that is to be erased names the snapshots of a removed disk too, which no new host gets.
func TestInventoryHasSnapshotsOfRemovedDisk(t *testing.T) {
	dir := t.TempDir()
	l := disk.Layout{Dir: filepath.Join(dir, "disks", "g")}
	for _, name := range []string{"stays", "goes"} {
		l.Disks = append(l.Disks, disk.Disk{Path: filepath.Join(dir, name), Format: disk.Raw, Size: 1 << 20, Kind: disk.Replicated})
		must.OK(t, os.WriteFile(filepath.Join(dir, name), []byte("data"), 0o600))
	}
	snapshots := filepath.Join(dir, "goes.snapshots")
	must.OK(t, errors.Join(os.Mkdir(snapshots, 0o700), os.WriteFile(filepath.Join(snapshots, "monday.raw"), []byte("data"), 0o600)))
	for _, disks := range [][]disk.Disk{l.Disks, l.Disks[:1]} {
		k := newTestPair().disks(t, &disk.Layout{Dir: l.Dir, Disks: disks})
		k.Opened()
		k.Left()
	}
	cfg := &config.Config{Node: "a", StateDir: dir}
	if all := ListHostInventory(cfg); len(all) != 1 || all[0].Path != snapshots {
		t.Errorf("%+v", all)
	}
	must.OK(t, errors.Join(os.RemoveAll(snapshots), os.Symlink(snapshots, snapshots))) // not even root can read that
	if all := ListHostInventory(cfg); len(all) != 1 || all[0].Path != snapshots {
		t.Errorf("with a directory that cannot be read: %+v", all)
	}
	must.OK(t, os.Remove(snapshots))
	must.OK(t, os.WriteFile(filepath.Join(l.Dir, "files.json"), []byte("damaged"), 0o600))
	if all := ListHostInventory(cfg); len(all) != 1 || all[0].Path != l.Dir {
		t.Errorf("with a damaged record of the images: %+v", all)
	}
}

// The images of hosts a and b differ, and host c gets the secondary.
func TestDifferenceStaysUntilAPersonChooses(t *testing.T) {
	for name, found := range map[string]findings{
		"found here": {Host: "b", With: "a", How: "a block differs"}, "after a takeover": {Host: "a", With: "b", How: "a block differs"},
	} {
		r := &Requests{Disks: savedHost(t, "a")}
		session, end := newSession("s", "c")
		defer end()
		r.Session = func() *Session { return session }
		r.learn(func(f *findings) { *f = found })
		r.copiedWhole("c")
		r.noteVerified(&api.DisksVerified{Primary: "a", Secondary: "c", Equal: true})
		if keeps, _ := r.Keeps("b"); !keeps || !strings.Contains(r.Status().Damaged, "Host b keeps its images") {
			t.Errorf("%s: keeps %v, status %q", name, keeps, r.Status().Damaged)
		}
		r.Where = func() (pair.State, pair.Role, string) { return pair.Protected, pair.Primary, "" }
		if must.OK(t, r.Repair(t.Context(), false)); r.Status().Damaged != "" {
			t.Errorf("%s: after a repair: %q", name, r.Status().Damaged)
		}
	}
}

func TestSecondaryFollowsTheFinding(t *testing.T) {
	naming := func(host string) *identity.Report { return &identity.Report{Images: &identity.Images{Damaged: host}} }
	for name, c := range map[string]struct {
		status pair.Status
		want   string
	}{
		"its own images":        {pair.Status{State: pair.Protected, Damage: "a block differs", Identity: naming("c")}, "c"},
		"a third host's images": {pair.Status{State: pair.Protected, Identity: naming("b")}, "b"},
		"a person has chosen":   {pair.Status{State: pair.Protected, Identity: naming("")}, ""},
		"before the copy":       {pair.Status{State: pair.Syncing}, "d"},
	} {
		f := findings{Host: "d"}
		if f.follow("c", "a", c.status); f.Host != c.want {
			t.Errorf("%s: %+v", name, f)
		}
	}
}
