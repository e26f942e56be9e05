package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"net"
	"net/http"
	"net/http/httputil"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/vmfiles"
	"colod/internal/test/must"
	"colod/internal/vmid"
)

// seriesSite is a host whose VM web1 has the disks of offerVM.
type seriesSite struct {
	t        *testing.T
	socket   string
	present  api.BackupMachine // what a restore finds
	backedUp api.BackupMachine // what a backup gets
	asked    chan []byte       // the first lines of requests that change something
}

func newSeriesSite(t *testing.T, id string) *seriesSite {
	raw := filepath.Join(t.TempDir(), "raw")
	must.OK(t, os.WriteFile(raw, bytes.Repeat([]byte("a disk. "), 1<<17), 0o600))
	s := &seriesSite{t, filepath.Join(t.TempDir(), "api"), api.BackupMachine{Config: lostVM}, api.BackupMachine{Config: lostVM}, make(chan []byte, 9)}
	vm, mux := offerVM(t, raw, time.Now()), http.NewServeMux()
	answer := func(pattern string, notes bool, v any) {
		mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
			if body, _ := io.ReadAll(r.Body); notes {
				line, _, _ := bytes.Cut(body, []byte("\n"))
				s.asked <- line
			}
			_ = json.NewEncoder(w).Encode(v)
		})
	}
	answer("/v1/status", false, api.NodeStatus{Node: "a", Pairs: []api.PairStatus{
		{Pair: "web1", Speaker: "a", Identity: &vmid.VMIdentity{ID: id, Marks: []string{id}}},
	}})
	answer("/v1/pairs/web1/backup/1/machine", false, &s.backedUp)
	answer("/v1/pairs/web1/restore/check", false, &s.present)
	answer("/v1/pairs/web1/restore", true, api.SnapshotAnswer{Result: &api.Snapshot{Name: "replaced"}})
	answer("/v1/overview", false, api.Overview{})
	answer("/v1/site", true, api.SiteAnswer{})
	mux.Handle("/", &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "colod" },
		Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", vm) }},
	})
	l, err := net.Listen("unix", s.socket)
	must.OK(t, err)
	srv := &http.Server{Handler: mux}
	go func() { _ = srv.Serve(l) }()
	t.Cleanup(func() { srv.Close() })
	return s
}

// expect runs a command, which must end with that exit status and print want.
func (s *seriesSite) expect(code int, want string, args ...string) {
	s.t.Helper()
	var said bytes.Buffer
	if got := execute(s.t.Context(), "", append(args, "--socket", s.socket), &said, &said); got != code || !strings.Contains(said.String(), want) {
		s.t.Fatalf("%q: exit status %d, want %d and %q:\n%s", args, got, code, want, &said)
	}
}

func listBackups(root string) []string {
	all, _ := filepath.Glob(filepath.Join(root, "web1", "*", "web1-disk0.qcow2"))
	return all
}

// TestNamesakesShareADirectory: two VMs with equal entries each get their backups, and keep them.
func TestNamesakesShareADirectory(t *testing.T) {
	nas, file := t.TempDir(), filepath.Join(t.TempDir(), "colod.yaml")
	must.OK(t, os.WriteFile(file, []byte("backup: {keep: 1, to: "+nas+"}\n"+rightConfig), 0o600))
	first, second := newSeriesSite(t, "firstsite"), newSeriesSite(t, "secondsite")
	first.expect(exitOK, "web1-disk1.qcow2", "backup", "--nightly", "--config", file)
	theirs := listBackups(nas)[0]
	second.expect(exitFailed, "another VM with this name (ID firstsite", "restore", "web1", nas, "--yes")
	second.expect(exitFailed, "another VM with this name", "backup", "web1", t.TempDir(), "--base", filepath.Dir(theirs))
	second.expect(exitFailed, "another VM with this name", "backup", "web1", filepath.Dir(theirs), "--replace")
	second.expect(exitOK, "never deletes them", "backup", "--nightly", "--config", file)
	second.expect(exitOK, "it has a backup of today", "backup", "--nightly", "--config", file)
	second.expect(exitOK, ": deleted", "backup", "--all", nas, "--keep", "1")
	if all := listBackups(nas); len(all) != 2 || all[0] != theirs {
		t.Errorf("the backups are %q", all)
	}
	first.expect(exitOK, theirs, "restore", "web1", nas, "--check")

	second.expect(exitOK, "Note: this is a backup of another VM", "restore", "web1", theirs, "--yes", "--force")
	if <-second.asked; len(second.asked) > 0 {
		t.Errorf("a forced restore has changed the identity: %s", <-second.asked)
	}
	second.present.NoImages = true // it was set up from the files of the first site, which is lost
	second.expect(exitOK, "the disks are those of the backup", "restore", "web1", theirs, "--yes")
	if len(second.asked) != 2 || !bytes.Contains(<-second.asked, []byte(`"restored_id":"firstsite"`)) {
		t.Error("the VM has not got the ID of its backup")
	}
}

// TestExcessGoesFirst: a backup that fails, as on a full disk, has deleted what exceeds --keep. The
// newest backup whose checksums are right stays.
func TestExcessGoesFirst(t *testing.T) {
	nas, s := t.TempDir(), newSeriesSite(t, "onlysite")
	for range 4 {
		s.expect(exitOK, "", "backup", "web1", nas, "--keep", "7")
	}
	before := listBackups(nas)
	f, err := os.OpenFile(before[3], os.O_WRONLY, 0)
	must.OK(t, err)
	_, err = f.WriteAt([]byte("damage"), 1<<20)
	must.OK(t, err)
	must.OK(t, f.Close())
	tools := t.TempDir()
	script := "#!/bin/sh\n[ \"$1\" != measure ] || { echo No space left on device >&2; exit 1; }\nPATH=${PATH#*:} exec qemu-img \"$@\"\n"
	must.OK(t, os.WriteFile(filepath.Join(tools, "qemu-img"), []byte(script), 0o755))
	t.Setenv("PATH", tools+":"+os.Getenv("PATH"))
	s.expect(exitFailed, "2 backups beyond the 1 to keep were deleted", "backup", "web1", nas, "--keep", "1")
	if left := listBackups(nas); !slices.Equal(left, before[2:]) {
		t.Errorf("of %q, %q are left", before, left)
	}
}

// TestRestoreAfterDiskChanges: the VM gets those disks of the backup that it still has.
func TestRestoreAfterDiskChanges(t *testing.T) {
	nas, s := t.TempDir(), newSeriesSite(t, "onlysite")
	s.expect(exitOK, "", "backup", "web1", nas, "--keep", "1")
	const first, second = `{"path": "/old/a", "format": "raw", "size": "1M"}, `, `{"path": "/old/b", "size": "1M"}`
	const added = `{"path": "/old/web1-disk1-abcdef.qcow2", "size": "1M"}`
	for _, c := range []struct {
		old, new, note string
		places         []int
	}{
		{second, second + ", " + added, "disk 2 is not in the backup, and keeps", []int{0, 1}},
		{first, "", "disk 0 of the backup is not restored", []int{0}},
		{second, added, "disk 1 of the backup is not restored", []int{0}},
	} {
		s.present.Config = strings.Replace(lostVM, c.old, c.new, 1)
		s.expect(exitOK, c.note, "restore", "web1", nas, "--yes")
		var req api.RestoreRequest
		must.OK(t, json.Unmarshal(<-s.asked, &req))
		if !slices.EqualFunc(req.Disks, c.places, func(d api.RestoreDisk, place int) bool { return d.Disk == place }) {
			t.Errorf("%s: the host gets %+v", c.note, req.Disks)
		}
	}
}

// TestHostWithoutBackupsKeepsWhatItNeeds: its VM runs from a backup that another host rotates.
func TestHostWithoutBackupsKeepsWhatItNeeds(t *testing.T) {
	nas, state, s := t.TempDir(), t.TempDir(), newSeriesSite(t, "onlysite")
	s.expect(exitOK, "", "backup", "web1", nas, "--keep", "1")
	needed, file := listBackups(nas)[0], filepath.Join(state, "colod.yaml")
	must.OK(t, vmfiles.Save(state, []vmfiles.VM{{Name: "try", Files: []vmfiles.File{{Path: needed}}}}))
	must.OK(t, os.WriteFile(file, []byte("state_dir: "+state+"\n"+rightConfig), 0o600))
	s.expect(exitOK, "", "backup", "--nightly", "--config", file)
	s.expect(exitOK, "", "backup", "web1", nas, "--keep", "1")
	if all := listBackups(nas); len(all) != 2 {
		t.Errorf("%s is needed, and %q are left", needed, all)
	}
}
