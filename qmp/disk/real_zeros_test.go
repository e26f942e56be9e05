package disk

import (
	"fmt"
	"os"
	"strings"
	"syscall"
	"testing"
	"time"

	"colod/internal/test/must"
)

// used is how much of a disk's image is on this host's storage, in MiB.
func (h *host) used(disk int) int64 {
	h.t.Helper()
	s, err := os.Stat(h.layout.Disks[disk].Path)
	must.OK(h.t, err)
	return s.Sys().(*syscall.Stat_t).Blocks / 2048
}

// TestRealZeros: what the VM fills with zeros takes no space on both hosts, and the rest of the
// disk stays as it is, also with the roles changed by a takeover. The same is true of what it trims
// on SCSI disks, for which Linux has a command that QEMU takes as such a write.
func TestRealZeros(t *testing.T) {
	for _, c := range []struct {
		name  string
		bus   Bus
		zeros string // command of QEMU's tester
	}{
		{"zeros", Virtio, "write -P 0"},
		{"trimmed", SCSI, "write -z -u"},
	} {
		t.Run(c.name, func(t *testing.T) {
			a, b := newHost(t, "a", QCOW2, Raw), newHost(t, "b", QCOW2, Raw)
			for _, h := range []*host{a, b} {
				h.layout.Bus = c.bus
				for i := range h.layout.Disks {
					h.layout.Disks[i].FreeZeros = c.bus == Virtio
				}
			}
			a.makeImages()
			a.launch(false)
			x := protect(t, a, b)
			x.zeros(c.zeros, 1)
			x.logActivity()
			x.zeros(c.zeros, 1)
			a.end()
			x.takeOver()
			x.committed()
			x = protect(t, b, a)
			x.logActivity()
			x.zeros(c.zeros, 2)
			x.cut()
			b.end()
			if _, err := a.qemu.LostHeartbeat(testContext(t, time.Minute)); err != nil {
				t.Fatal(err)
			}
			a.end()
			for i, d := range a.layout.Disks {
				if da, db := a.digest(i), b.digest(i); da != db {
					t.Errorf("%s: the images differ", d.Format)
				}
			}
		})
	}
}

// zeros writes to 32 MiB of the disks, and then zeros over half of that and where nothing was
// written, as much at once as a VM does.
func (x *protection) zeros(command string, pattern byte) {
	x.t.Helper()
	for i := range x.p.layout.Disks {
		x.s.write(i, pattern, "0", "32M")
		x.p.write(i, pattern, "0", "32M")
		for _, at := range []int{8, 10, 12, 14, 16, 18, 20, 22, 40, 42} {
			if out := x.p.io(i, fmt.Sprintf("%s %dM 2M", command, at)); !strings.Contains(out, "bytes at offset") {
				x.t.Fatalf("%s: %s", command, out)
			}
		}
	}
	x.checkpoint()
	for i, d := range x.p.layout.Disks {
		for _, h := range []*host{x.p, x.s} {
			if n := h.used(i); n < 16 || n > 18 {
				x.t.Errorf("%s, %s: %d MiB are used, and 16 are not zeros", h.name, d.Format, n)
			}
			h.reads(i, pattern, "0", "8M")
			h.reads(i, 0, "8M", "16M")
			h.reads(i, pattern, "24M", "8M")
			h.reads(i, 0, "32M", "32M")
		}
	}
}

// TestRealZerosOneNode: a host that does not free zeros offers its images in one way only.
func TestRealZerosOneNode(t *testing.T) {
	a, b := newHost(t, "a"), newHost(t, "b")
	a.layout.Disks[0].FreeZeros = true
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "1M")
	x := protect(t, a, b)
	a.write(0, 0, "0", "512k")
	x.checkpoint()
	b.reads(0, 0, "0", "512k")
	b.reads(0, 1, "512k", "512k")
	a.end()
	x.takeOver()
	x.committed()
	b.reads(0, 1, "512k", "512k")
	x = protect(t, b, a)
	b.write(0, 2, "0", "64k")
	x.checkpoint()
	a.reads(0, 2, "0", "64k")
	a.reads(0, 1, "512k", "512k")
}
