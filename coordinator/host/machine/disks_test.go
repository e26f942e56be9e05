package machine

import (
	"path/filepath"
	"strings"
	"testing"

	"golang.org/x/sys/unix"

	"colod/coordinator/config"
	"colod/internal/test/need"
)

// TestFingerprintDisks: the layout of the disks is part of what two hosts compare, their paths are
// not.
func TestFingerprintDisks(t *testing.T) {
	p := config.Pair{Name: "g"}
	seen := map[string]int{Fingerprint(&p): -1}
	for i, d := range []config.Disk{
		{Format: "raw", Size: 1 << 30, Kind: "replicated"}, {Format: "qcow2", Size: 1 << 30, Kind: "replicated"},
		{Format: "raw", Size: 1 << 31, Kind: "replicated"}, {Format: "raw", Size: 1 << 30, Kind: "shared"},
	} {
		d.Path = "/a"
		p.Disks = []config.Disk{d}
		f := Fingerprint(&p)
		if j, dup := seen[f]; dup {
			t.Errorf("layouts %d and %d look the same", i, j)
		}
		seen[f] = i
		p.Disks[0].Path = "/b"
		if Fingerprint(&p) != f {
			t.Errorf("layout %d: the path counts", i)
		}
	}
}

// TestDiskOnBlockDevice: a QEMU that another program starts gets the driver for block devices too.
// QEMU refuses them as files.
func TestDiskOnBlockDevice(t *testing.T) {
	need.Root(t)
	path := filepath.Join(t.TempDir(), "device")
	if err := unix.Mknod(path, unix.S_IFBLK|0o600, 0); err != nil {
		t.Fatalf("make a block device, as root: %v", err)
	}
	p := config.Pair{Name: "g", Disks: []config.Disk{{Path: path, Format: "raw", Size: 1 << 30, Kind: "replicated"}}}
	if args := strings.Join(Disks(&p, "").Args(false), " "); !strings.Contains(args, "host_device") {
		t.Errorf("QEMU gets %s", args)
	}
}
