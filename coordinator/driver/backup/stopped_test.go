package backup

import (
	"bytes"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"sync/atomic"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/sys/netconn"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/disk"
)

// TestBackupOfStoppedVM: its images are read without a lock, and no block leaves after a start.
func TestBackupOfStoppedVM(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir, content := t.TempDir(), bytes.Repeat([]byte("a disk. "), 1<<17)
	raw, image := filepath.Join(dir, "raw"), filepath.Join(dir, "a, b.qcow2")
	must.OK(t, os.WriteFile(raw, content, 0o600))
	must.OK(t, exec.Command("qemu-img", "convert", "-f", "raw", "-O", "qcow2", raw, image).Run())
	var started atomic.Bool
	k := &Backups{
		VM: "g", Host: "a", Ctx: t.Context(), QEMU: func() *platform.Running { return nil }, CheckImages: func() error { return nil },
		Layout: &disk.Layout{Dir: dir, Disks: []disk.Disk{
			// it grows at the next start
			{Path: image, Format: disk.QCOW2, Kind: disk.Replicated, Size: 2 << 20},
			{Path: raw, Format: disk.Raw, Kind: disk.Replicated, Size: 1 << 20},
		}},
		Where:  func() (pair.State, pair.Role, string) { return pair.Stopped, pair.NoRole, "" },
		Record: func() witness.Record { return witness.Record{Generation: 4, Primary: "a", Ended: !started.Load()} }}
	compare := func(s *api.BackupSnapshot, join func(net.Conn)) (err error) {
		sock, stop, err := netconn.ServePrivate("colod-test-", join)
		must.OK(t, err)
		defer stop()
		for _, d := range s.Disks {
			source := fmt.Sprintf("nbd+unix:///%s?socket=%s", d.Export, sock)
			if err = errors.Join(err, exec.Command("qemu-img", "compare", "-f", "raw", "-F", "raw", raw, source).Run()); d.Size != 1<<20 {
				t.Errorf("disk %d has %d bytes", d.Disk, d.Size)
			}
		}
		return err
	}
	backUp := func(meanwhile func()) (stamp string, read, ended error) {
		ended = k.Backup(t.Context(), api.BackupRequest{}, nil, func(s *api.BackupSnapshot) error {
			join, err := k.Reader(s.ID)
			must.OK(t, err)
			meanwhile()
			stamp, read = s.Stopped, compare(s, func(c net.Conn) { _ = join(c) })
			_ = k.Progress(s.ID, api.BackupProgress{Phase: api.BackupComplete}) // it may have ended
			return nil
		})
		return stamp, read, ended
	}
	first, read, ended := backUp(func() {})
	must.OK(t, errors.Join(read, ended))
	openForWriting := func() { must.OK(t, exec.Command("qemu-img", "snapshot", "-c", "s", image).Run()) }
	second, read, ended := backUp(func() { openForWriting(); started.Store(true) })
	if read == nil || !errors.Is(ended, errStarted) {
		t.Errorf("after a start the reader has %v, and the backup %v", read, ended)
	}
	started.Store(false)
	if third, _, _ := backUp(func() {}); first == "" || second != first || third == first {
		t.Errorf("the stamps are %q, %q, and after a change %q", first, second, third)
	}
}
