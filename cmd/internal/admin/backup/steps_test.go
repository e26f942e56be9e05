package backup

import (
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"slices"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/test/syncwatch"
	"colod/qmp/qemutest"
)

// serveSnapshot is a daemon that joins each reader of a snapshot with the NBD server that pick
// names.
func serveSnapshot(t *testing.T, pick func() (sock string)) *api.Client {
	sock := filepath.Join(t.TempDir(), "api")
	listener, err := net.Listen("unix", sock)
	must.OK(t, err)
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if r.Header.Get("Upgrade") == "" {
			return // the progress
		}
		disk, err := net.Dial("unix", pick())
		if err != nil {
			t.Error(err)
			return
		}
		defer disk.Close()
		conn, _, err := http.NewResponseController(w).Hijack()
		if err != nil {
			t.Error(err)
			return
		}
		defer conn.Close()
		fmt.Fprintf(conn, "HTTP/1.1 101 Switching Protocols\r\nConnection: Upgrade\r\nUpgrade: %s\r\n\r\n", api.NBDProtocol)
		go func() { defer conn.Close(); _, _ = io.Copy(conn, disk) }()
		_, _ = io.Copy(disk, conn)
	})}
	go server.Serve(listener)
	t.Cleanup(func() { server.Close() })
	return api.NewClient(sock)
}

func serveDisk(t *testing.T, content []byte) (sock string) {
	dir := t.TempDir()
	raw, sock := filepath.Join(dir, "raw"), filepath.Join(dir, "s")
	must.OK(t, os.WriteFile(raw, content, 0o600))
	qemutest.ServeNBD(t, sock, "disk", "-r", "-f", "raw", raw)
	return sock
}

func newSnapshot() *api.BackupSnapshot {
	return &api.BackupSnapshot{Pair: "web1", ID: "1", Time: time.Now(), Disks: []api.BackupDisk{{Size: mib, Export: "disk"}}}
}

func TestWrongCopyIsNoBackup(t *testing.T) {
	need.Programs(t, "qemu-nbd")
	monday, tuesday, _ := days()
	copied, compared := serveDisk(t, monday), serveDisk(t, tuesday)
	o, s := &Options{To: filepath.Join(t.TempDir(), "web1")}, newSnapshot()
	var wrong atomic.Bool
	_, err := o.write(t.Context(), serveSnapshot(t, func() string {
		if l, err := readLayer(part(o.To)); err == nil && l.mark != "" { // the copy has ended
			wrong.Store(true)
			return compared
		}
		return copied
	}), s)
	if left, _ := filepath.Glob(o.To + "*"); err == nil || !wrong.Load() || len(left) > 0 {
		t.Errorf("%v; compared: %v; left: %q", err, wrong.Load(), left)
	}
}

// Older backups are deleted next, so the new one must be on the disk with all its directories.
func TestBackupIsSyncedInOrder(t *testing.T) {
	need.Programs(t, "qemu-nbd")
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		monday, _, _ := days()
		root, disk := t.TempDir(), serveDisk(t, monday)
		o := &Options{To: filepath.Join(root, "web1", "today"), Keep: 1, dir: true, id: "1"}
		must.OK(t, os.MkdirAll(o.To, 0o700))
		image := filepath.Join(o.To, "web1-disk0.qcow2")
		var synced sync.Map
		var err error
		w.Watch(func() { _, err = o.write(t.Context(), serveSnapshot(t, func() string { return disk }), newSnapshot()) }, func(path string) bool {
			complete := image
			if path == part(image) {
				complete = path
			}
			if l, err := readLayer(complete); err == nil && l.manifest != nil {
				synced.Store(path, true)
			}
			return true
		})
		must.OK(t, err)
		for _, path := range []string{part(image), o.To, filepath.Dir(o.To), root} {
			if _, is := synced.Load(path); !is {
				t.Errorf("%s is not synced, or too early", path)
			}
		}
	})
}

// A backup that was killed after its last rename still has the name of its writer.
func TestSweepLeavesCompleteBackups(t *testing.T) {
	series, vm := t.TempDir(), Owner{Identity: newVM("ours")}
	dir, err := addMember(series, vm, time.Now())
	must.OK(t, err)
	fakeBackup(t, dir, time.Now(), true)
	if sweepSeries(series, vm); len(listSeries(series)) != 1 {
		t.Error("a complete backup is gone")
	}
}

func TestLastGoodBackupStays(t *testing.T) {
	monday, _, _ := days()
	series, o := t.TempDir(), Options{VM: "web1", Keep: 1, owner: Owner{Identity: newVM("ours")}, StateDir: t.TempDir()}
	var dirs []string
	for day := range 3 {
		at := time.Now().AddDate(0, 0, day)
		dir, err := addMember(series, o.owner, at)
		must.OK(t, err)
		if dirs = append(dirs, dir); day > 0 {
			fakeBackup(t, dir, at, true) // its checksums are wrong
		}
	}
	o.To = filepath.Join(dirs[0], "web1-disk0.qcow2")
	must.OK(t, backUp(t, o, monday))
	if deleted, err := o.pruneBefore(t.Context(), series); err != nil || !slices.Equal(deleted, dirs[1:2]) {
		t.Errorf("of %q, %q are deleted: %v", dirs, deleted, err)
	}
}
