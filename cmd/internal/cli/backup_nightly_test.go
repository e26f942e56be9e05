package cli

import (
	"bytes"
	"context"
	"encoding/json"
	"net"
	"net/http"
	"net/http/httputil"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/host/backupdir"
	"colod/coordinator/host/vmfiles"
	"colod/internal/test/must"
	"colod/internal/vmid"
)

// offerNight is the API of host a, whose VM web1 has the status first at the start of a command,
// and later from then on. It returns the outcomes that are reported to it.
func offerNight(t *testing.T, vm string, first, later api.PairStatus) (socket string, reported chan api.BackupOutcome) {
	t.Helper()
	socket, reported = filepath.Join(t.TempDir(), "api"), make(chan api.BackupOutcome, 2)
	first.Pair, later.Pair = "web1", "web1"
	identity := &vmid.VMIdentity{ID: "onlysite", Marks: []string{"onlysite"}}
	first.Identity, later.Identity = identity, identity
	mux, asked := http.NewServeMux(), make(chan api.PairStatus, 1)
	asked <- first
	mux.HandleFunc("/v1/status", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.NodeStatus{Node: "a", Pairs: []api.PairStatus{<-asked}})
		asked <- later
	})
	mux.HandleFunc("/v1/pairs/web1/backup/outcome", func(w http.ResponseWriter, r *http.Request) {
		var o api.BackupOutcome
		_ = json.NewDecoder(r.Body).Decode(&o)
		reported <- o
		_, _ = w.Write([]byte("{}"))
	})
	mux.Handle("/", &httputil.ReverseProxy{
		Rewrite:   func(r *httputil.ProxyRequest) { r.Out.URL.Scheme, r.Out.URL.Host = "http", "colod" },
		Transport: &http.Transport{DialContext: func(context.Context, string, string) (net.Conn, error) { return net.Dial("unix", vm) }},
	})
	l, err := net.Listen("unix", socket)
	must.OK(t, err)
	srv := &http.Server{Handler: mux}
	go func() { _ = srv.Serve(l) }()
	t.Cleanup(func() { srv.Close() })
	return socket, reported
}

// offerIdentified is offerVM for a VM with an ID, without which retention deletes nothing.
func offerIdentified(t *testing.T, raw string, now time.Time) (socket string) {
	t.Helper()
	socket, _ = offerNight(t, offerVM(t, raw, now), api.PairStatus{Speaker: "a"}, api.PairStatus{Speaker: "a"})
	return socket
}

// TestNightly: a VM gets one backup a day from the host that runs it, and failures are reported.
func TestNightly(t *testing.T) {
	raw, file, now := filepath.Join(t.TempDir(), "raw"), filepath.Join(t.TempDir(), "colod.yaml"), time.Now()
	must.OK(t, os.WriteFile(raw, make([]byte, 1<<20), 0o600))
	vm, yesterday := offerVM(t, raw, now), now.AddDate(0, 0, -1)
	dirs := t.TempDir()
	for _, dir := range []string{"1", "2", "3", "4", "5"} {
		must.OK(t, os.Mkdir(filepath.Join(dirs, dir), 0o700))
	}
	here, there := api.PairStatus{Speaker: "a"}, api.PairStatus{Speaker: "b"}
	afterB := func(dir string, at time.Time) api.PairStatus {
		return api.PairStatus{Speaker: "a", LastBackup: &api.BackupOutcome{Node: "b", Time: at, Path: filepath.Join(dirs, dir, "web1/x/y")}}
	}
	var said bytes.Buffer
	if execute(t.Context(), "", []string{"backup", "web1", dirs + "/5", "--keep", "1", "--socket", offerIdentified(t, raw, yesterday)}, &said, &said) != exitOK {
		t.Fatal(said.String())
	}
	for _, c := range []struct {
		name, section string
		first, later  api.PairStatus
		says, reports string // reports: success, a part of the error, or nothing
	}{
		{"no directory is set", "{}", here, here, "", ""},
		{"on the other host", "{to: DIRS/1}", there, there, "host b runs it", ""},
		{"here", "{to: DIRS/1}", here, here, "web1-disk1.qcow2", "success"},
		{"the next run", "{to: DIRS/1}", here, here, "it has a backup of today", ""},
		{"it moves away before its turn", "{to: DIRS/2}", here, there, "web1-disk1.qcow2", "success"},
		{"it has come with a backup", "{to: DIRS/3}", here, afterB("3", now), "host b has backed it up today", ""},
		{"with one of yesterday", "{to: DIRS/3}", here, afterB("3", yesterday), "web1-disk1.qcow2", "success"},
		{"with one in another directory", "{to: DIRS/4}", here, afterB("3", now), "web1-disk1.qcow2", "success"},
		{"the next night", "{to: DIRS/5, keep: 1}", here, here, ": deleted", "success"},
		{"no mount", "{to: DIRS/gone}", here, here, "does not exist", "does not exist"},
		{"a mistake in the file", "{to: nas}", afterB("3", yesterday), here, "not an absolute path", "cannot be read"},
	} {
		must.OK(t, os.WriteFile(file, []byte("state_dir: "+dirs+"\nbackup: "+strings.Replace(c.section, "DIRS", dirs, 1)+"\n"+rightConfig), 0o600))
		socket, reported := offerNight(t, vm, c.first, c.later)
		said.Reset()
		code := execute(t.Context(), "", []string{"backup", "--nightly", "--config", file, "--socket", socket}, &said, &said)
		got := ""
		if len(reported) > 0 {
			if got = (<-reported).Error; got == "" {
				got = "success"
			}
		}
		has := func(text, part string) bool { return strings.Contains(text, part) && (text == "") == (part == "") }
		if !has(said.String(), c.says) || !has(got, c.reports) || (code == exitOK) != (c.reports == "" || c.reports == "success") {
			t.Errorf("%s: exit status %d, reported %q, said %q", c.name, code, got, said.String())
		}
	}
}

// TestBackupsNeedTheirMount: no way to a backup writes below a mount point whose share is gone.
func TestBackupsNeedTheirMount(t *testing.T) {
	state, nas, here := t.TempDir(), t.TempDir(), api.PairStatus{Speaker: "a"}
	must.OK(t, os.WriteFile(state+"/raw", make([]byte, 1<<20), 0o600))
	must.OK(t, os.WriteFile(state+"/colod.yaml", []byte("state_dir: "+state+"\nbackup: {to: "+nas+"}\n"+rightConfig), 0o600))
	must.OK(t, os.WriteFile(filepath.Join(state, backupdir.NotePrefix+url.PathEscape(nas)), nil, 0o600))
	must.OK(t, os.WriteFile(state+"/backup-wanted.web1", nil, 0o600))
	for args, isAlerted := range map[string]bool{
		"--nightly": true, "--all NAS --keep 2": true, "web1 NAS --keep 2": true,
		"--nightly --wanted " + state: false, "web1": false, "web1 NAS/web1.qcow2": false,
	} {
		socket, reported := offerNight(t, offerVM(t, state+"/raw", time.Now()), here, here)
		code, out, said := runLine(t, socket, "backup "+strings.Replace(args, "NAS", nas, 1)+" --config "+state+"/colod.yaml")
		if code != exitFailed || !strings.Contains(said, nas+" is not mounted") || (len(reported) > 0) != isAlerted {
			t.Errorf("%s: exit status %d, %d reported, %s%s", args, code, len(reported), out, said)
		}
		if written, _ := os.ReadDir(nas); len(written) > 0 {
			t.Fatalf("%s has written %v", args, written)
		}
	}
}

// TestRequestedBackupsLeaveTheNights: the page's backups replace only each other, and silence no
// alert.
func TestRequestedBackupsLeaveTheNights(t *testing.T) {
	dir, to, here := t.TempDir(), t.TempDir(), api.PairStatus{Speaker: "a"}
	must.OK(t, os.WriteFile(dir+"/raw", make([]byte, 1<<20), 0o600))
	must.OK(t, os.WriteFile(dir+"/colod.yaml", []byte("state_dir: "+dir+"\nbackup: {keep: 1, to: "+to+"}\n"+rightConfig), 0o600))
	for i, flags := range []string{"", " --wanted " + dir, " --wanted " + dir} {
		must.OK(t, os.WriteFile(dir+"/backup-wanted.web1", nil, 0o600))
		socket, reported := offerNight(t, offerVM(t, dir+"/raw", time.Now().Add(time.Duration(i)*time.Minute)), here, here)
		code, out, said := runLine(t, socket, "backup --nightly --config "+dir+"/colod.yaml"+flags)
		if code != exitOK || strings.Contains(out, ": deleted") != (i == 2) || (len(reported) > 0) != (i == 0) {
			t.Errorf("backup %d: exit status %d, %d reported, %s%s", i, code, len(reported), out, said)
		}
	}
	for _, series := range []string{"/web1", "/_requested/web1"} {
		if kept, _ := filepath.Glob(to + series + "/2*"); len(kept) != 1 {
			t.Errorf("%s has %q", series, kept)
		}
	}
	_, out, said := runLine(t, "/nowhere", "restore web1 "+to+"/web1 --check")
	if !strings.Contains(out, ", the newest for "+to+"/web1\n  disk 0: "+to+"/_requested/web1/") {
		t.Errorf("the restore does not take the last backup: %s%s", out, said)
	}
}

// TestNeededBackupStays has a VM that runs from a backup, on a host whose state_dir is not the
// usual one.
func TestNeededBackupStays(t *testing.T) {
	for _, c := range []struct {
		name      string
		replaces  bool
		typo      string // is added to the configuration
		wantsExit int
		wantsText string
	}{
		{"keep", false, "", exitOK, ""},
		{"keep, wrong configuration", false, "no_such_key: 1\n", exitOK, "no older backup was deleted"},
		{"replace", true, "", exitFailed, "VM try uses it"},
		{"replace, wrong configuration", true, "no_such_key: 1\n", exitUsage, "no_such_key"},
	} {
		t.Run(c.name, func(t *testing.T) {
			state, nas := t.TempDir(), t.TempDir()
			raw, file := filepath.Join(state, "raw"), filepath.Join(state, "colod.yaml")
			must.OK(t, os.WriteFile(raw, make([]byte, 1<<20), 0o600))
			backUp := func(at time.Time, typo string, args ...string) (exit int, text string) {
				must.OK(t, os.WriteFile(file, []byte(typo+"state_dir: "+state+"\n"+rightConfig), 0o600))
				var said bytes.Buffer
				args = append([]string{"backup", "web1", "--config", file, "--socket", offerIdentified(t, raw, at)}, args...)
				return execute(t.Context(), "", args, &said, &said), said.String()
			}
			args := []string{nas, "--keep", "1"}
			if exit, text := backUp(time.Now().AddDate(0, 0, -1), "", args...); exit != exitOK {
				t.Fatal(text)
			}
			old, _ := filepath.Glob(filepath.Join(nas, "web1", "*", "*.qcow2"))
			before, err := os.Stat(old[0])
			must.OK(t, err)
			must.OK(t, vmfiles.Save(state, []vmfiles.VM{{Name: "try", Files: []vmfiles.File{{Path: old[0], Written: true}}}}))
			if c.replaces {
				args = []string{filepath.Dir(old[0]), "--replace"}
			}
			if exit, text := backUp(time.Now(), c.typo, args...); exit != c.wantsExit || !strings.Contains(text, c.wantsText) {
				t.Errorf("exit status %d, want %d and %q: %s", exit, c.wantsExit, c.wantsText, text)
			}
			if after, err := os.Stat(old[0]); err != nil || !os.SameFile(before, after) {
				t.Errorf("the disk of a VM was deleted or replaced: %v", err)
			}
		})
	}
}
