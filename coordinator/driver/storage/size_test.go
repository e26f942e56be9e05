package storage

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/host/platform"
	"colod/qmp"
	"colod/qmp/disk"
	"colod/qmp/qmptest"
)

// TestBackupOutlivesRefusal: a disk that cannot be enlarged, which is tried with each attempt to
// protect the VM, ends no backup.
func TestBackupOutlivesRefusal(t *testing.T) {
	const mib = 1 << 20
	image := filepath.Join(t.TempDir(), "image")
	// like a block device that nobody has enlarged
	if err := os.Symlink(os.DevNull, image); err != nil {
		t.Fatal(err)
	}
	q, err := qmp.Dial(t.Context(), qmptest.Serve(t, qmptest.Greeting, func(c *qmptest.Conn, cmd qmptest.Command) {
		value := ""
		if cmd.Name == "query-named-block-nodes" {
			value = fmt.Sprintf(`[{"node-name": "colod-disk0", "image": {"virtual-size": %d}}]`, mib)
		}
		if err := c.Return(cmd, value); err != nil {
			t.Error(err)
		}
	}), nil)
	if err != nil {
		t.Fatal(err)
	}
	defer q.Close()
	k := newTestPair().disks(t, &disk.Layout{Disks: []disk.Disk{{Path: image, Format: disk.Raw, Kind: disk.Replicated, Size: 1 << 60}}})
	k.layout.Saw(0, mib)
	ended := false
	k.Enlarging = func() { ended = true }
	_, err = k.enlarge(t.Context(), new(platform.Running), q, nil)
	if err == nil || !strings.Contains(err.Error(), "enlarge the device") {
		t.Errorf("a disk that has no room to grow: %v", err)
	}
	if ended {
		t.Error("the backup has ended")
	}
}
