package restore

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"net"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"colod/cmd/internal/admin/backup"
	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/vmid"
)

// silentUser watches a check, and nothing else.
type silentUser struct{ User }

func (silentUser) ShowDisk(string, *backup.Disk, int64) {}
func (silentUser) EndCopy()                             {}

func TestDamagedBackupNeedsForce(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	raw, image := filepath.Join(dir, "raw"), filepath.Join(dir, "image")
	must.OK(t, os.WriteFile(raw, bytes.Repeat([]byte("data"), 1<<16), 0o600))
	must.OK(t, exec.Command("qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, image).Run())
	st, err := os.Stat(image)
	must.OK(t, err)
	must.OK(t, os.Truncate(image, st.Size()-1))
	for _, force := range []bool{false, true} {
		r := NewJob("web1", Options{Force: force}, silentUser{})
		r.Backup, err = backup.Open(image, "web1")
		must.OK(t, err)
		if err := r.checkBackup(t.Context()); force && (err != nil || len(r.Notes) == 0) || !force && !errors.As(err, new(backup.DamageError)) {
			t.Errorf("force %v: %v, %q", force, err, r.Notes)
		}
	}
}

// TestFailedRequestMakesNoNewVM: another host may have the VM, so the restore must not make a
// second one.
func TestFailedRequestMakesNoNewVM(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir := t.TempDir()
	image, socket := filepath.Join(dir, "image"), filepath.Join(dir, "s")
	must.OK(t, exec.Command("qemu-img", "create", "-f", "qcow2", image, "1M").Run())
	listener, err := net.Listen("unix", socket)
	must.OK(t, err)
	defer listener.Close()
	var hasAnswered atomic.Bool
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		if hasAnswered.Swap(true) {
			http.Error(w, "the daemon is busy", http.StatusServiceUnavailable)
		} else if err := json.NewEncoder(w).Encode(api.NodeStatus{Node: "c"}); err != nil {
			t.Error(err)
		}
	}))
	var o Options
	o.Daemon, o.Check = client.Socket(socket), true
	r := NewJob("web1", o, agreeingUser{})
	if err := r.Run(t.Context(), image); r.New || err == nil || !strings.Contains(err.Error(), "nothing was changed") {
		t.Errorf("new: %v, error: %v", r.New, err)
	}
}

// agreeingUser confirms each plan.
type agreeingUser struct{ silentUser }

func (agreeingUser) ConfirmPlan(context.Context, string) error { return nil }

func newOwner(id, mac string) backup.Owner {
	return backup.Owner{Identity: &vmid.VMIdentity{ID: id, Marks: []string{id}}, Config: &config.Pair{Network: config.Network{MAC: mac}}}
}

func TestBackupOfAnotherVMNeedsForce(t *testing.T) {
	const mac, otherMAC = "52:54:00:00:00:01", "52:54:00:00:00:02"
	for name, c := range map[string]struct {
		vm                          string
		of                          backup.Owner
		noImages, foreign, inherits bool
	}{
		"its own":                   {"web1", newOwner("x", mac), false, false, false},
		"another name":              {"web2", newOwner("x", mac), false, true, false},
		"a namesake":                {"web1", newOwner("y", mac), false, true, false},
		"after a total loss":        {"web1", newOwner("y", mac), true, false, true},
		"a namesake, and no images": {"web1", newOwner("y", otherMAC), true, true, false},
	} {
		for _, force := range []bool{false, true} {
			r := NewJob("web1", Options{Force: force}, nil)
			r.Backup = &backup.Backup{VM: c.vm, Owner: c.of}
			foreign, inherits, err := r.checkOwner(newOwner("x", mac), c.noImages)
			if foreign != c.foreign || inherits != c.inherits || (err != nil) != (c.foreign && !force) {
				t.Errorf("%s, force %v: foreign %v, inherits %v, %v", name, force, foreign, inherits, err)
			}
		}
	}
}

// A disk that was added later keeps its content. One that the backup has beside this image must
// not.
func TestOneImageIsNoWholeBackup(t *testing.T) {
	for _, partial := range []bool{false, true} {
		r := NewJob("web1", Options{}, nil)
		r.Backup = &backup.Backup{Disks: []*backup.Disk{{Disk: 0}}, Partial: partial}
		if places, err := r.placeDisks(&config.Pair{Disks: make([]config.Disk, 2)}, false); (err != nil) != partial {
			t.Errorf("partial %v: %v, %v", partial, places, err)
		}
	}
}

// TestLaterBackupElsewhere: with a directory on each host, the newest backup may be on the other
// one.
func TestLaterBackupElsewhere(t *testing.T) {
	made := time.Now()
	for path, isLater := range map[string]bool{
		"/backup/web1/2026-01-02-013000/web1-disk0.qcow2":  true,
		"/root/before-upgrade.qcow2":                       true,
		"/mnt/nas/web1/2026-01-01-013000/web1-disk0.qcow2": false,
	} {
		for _, mode := range []string{"restore", "check", "named"} {
			r := NewJob("web1", Options{Force: true}, silentUser{})
			r.o.Check = mode == "check"
			r.Backup = &backup.Backup{VM: "web1", Time: made, IsChosen: mode != "named", Disks: []*backup.Disk{{Path: "/backup/web1/2026-01-01-013000/web1-disk0.qcow2"}}}
			err := r.checkNewest(api.PairStatus{Pair: "web1", NewestBackup: &api.BackupOutcome{Time: made.Add(time.Minute), Node: "b", Path: path}})
			isRefused := err != nil && strings.Contains(err.Error(), "host b wrote "+path) && strings.Contains(err.Error(), r.Backup.Disks[0].Path)
			isNoted := len(r.Notes) == 1 && strings.Contains(r.Notes[0], "host b wrote "+path)
			if isRefused != (isLater && mode == "restore") || isRefused != (err != nil) || isNoted != (isLater && mode == "check") {
				t.Errorf("%s, %s: %v, %q", path, mode, err, r.Notes)
			}
		}
	}
}
