package disk

import (
	"context"
	"errors"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/internal/sys/diskspace"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// resize changes the sizes in the configuration of a host.
func (h *host) resize(sizes ...int64) {
	for i, n := range sizes {
		h.layout.Disks[i].Size = n
	}
}

// enlarge returns the disks that were enlarged; the VM must run, on disks like those of every
// primary.
func (h *host) enlarge(want ...int) {
	h.t.Helper()
	ctx, q := testContext(h.t, 60*time.Second), h.qemu.Monitor()
	pauses := 0
	grown, err := h.layout.Enlarge(ctx, q, h.layout.Configured(), func() { pauses++ })
	must.OK(h.t, err)
	var got []int
	for _, g := range grown {
		got = append(got, g.Disk)
	}
	if !slices.Equal(got, want) || pauses != min(1, len(want)) {
		h.t.Errorf("%s: enlarged %+v in %d pauses, want disks %v", h.name, grown, pauses, want)
	}
	h.ordinary()
}

// ordinary checks that the VM runs on disks like those of a primary that was just launched, with
// the sizes of the configuration.
func (h *host) ordinary() {
	h.t.Helper()
	if st, err := h.qemu.QueryStatus(testContext(h.t, 60*time.Second)); err != nil || !st.Running {
		h.t.Errorf("%s: the guest does not run: %+v, %v", h.name, st, err)
	}
	var want []string
	for i := range h.layout.Disks {
		want = append(want, nodeBase(i), nodeDisk(i))
	}
	slices.Sort(want)
	if got := h.graph(); !slices.Equal(got, want) {
		h.t.Errorf("%s: the block nodes are %q, want %q", h.name, got, want)
	}
	for i := range h.layout.Disks {
		if got := h.drive(i); got != nodeDisk(i) {
			h.t.Errorf("%s: the guest's disk %d is on %s", h.name, i, got)
		}
	}
}

// drive is the block node that the VM's device is on.
func (h *host) drive(i int) (node string) {
	h.t.Helper()
	must.OK(h.t, h.qemu.Monitor().Run(testContext(h.t, 60*time.Second), "qom-get", obj{"path": devicePath(i), "property": "drive"}, &node))
	return node
}

// TestRealEnlarge: disks grow while the VM runs, are protected with their new sizes, and grow again
// where the VM has taken over.
func TestRealEnlarge(t *testing.T) {
	t.Run("virtio", func(t *testing.T) { enlarged(t, Virtio) })
	t.Run("scsi", func(t *testing.T) { enlarged(t, SCSI) })
}

// TestRealEnlargeConfined: disks grow although QEMU may make no files, and open only those that it
// was started with.
func TestRealEnlargeConfined(t *testing.T) {
	a := newHost(t, "a", QCOW2, Raw)
	a.confined = true
	a.makeImages()
	a.launch(false)
	if how, why := a.qemu.Confined(); how != "yes" {
		t.Fatalf("confined: %s, %s", how, why)
	}
	a.write(0, 1, "0", "1M")
	for n := int64(2); n < 4; n++ {
		a.resize(n*testSize, n*testSize)
		a.enlarge(0, 1)
	}
	a.write(1, 2, "191M", "1M")
	a.reads(0, 1, "0", "1M")
	a.reads(1, 2, "191M", "1M")
}

func enlarged(t *testing.T, bus Bus) {
	a, b := newHost(t, "a", QCOW2, Raw), newHost(t, "b", QCOW2, Raw)
	for _, h := range []*host{a, b} {
		h.layout.Bus, h.layout.Disks[1].FreeZeros = bus, true
	}
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "1M")
	a.write(1, 2, "63M", "1M")
	a.enlarge()
	a.resize(testSize, 2*testSize)
	a.enlarge(1)
	a.resize(2*testSize, 3*testSize)
	a.enlarge(0, 1)
	a.reads(0, 1, "0", "1M")
	a.reads(0, 0, "64M", "64M")
	a.reads(1, 2, "63M", "1M")
	a.write(0, 3, "127M", "1M")

	b.resize(2*testSize, 3*testSize)
	x := protect(t, a, b)
	a.write(1, 4, "191M", "1M")
	x.checkpoint()
	a.end()
	x.takeOver()
	b.resize(4*testSize, 4*testSize)
	x.committed()
	b.enlarge(0, 1)
	b.reads(0, 1, "0", "1M")
	b.reads(0, 3, "127M", "1M")
	b.reads(1, 2, "63M", "1M")
	b.reads(1, 4, "191M", "1M")
	b.write(1, 5, "255M", "1M")

	a.resize(4*testSize, 4*testSize)
	x = protect(t, b, a)
	x.checkpoint()
	a.reads(1, 5, "255M", "1M")
	a.reads(0, 3, "127M", "1M")
}

// TestRealEnlargeInterrupted: wherever colod is killed while it enlarges disks, the next one finds
// a VM that it can put back on them.
func TestRealEnlargeInterrupted(t *testing.T) {
	a := newHost(t, "a", QCOW2, Raw)
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "1M")
	a.write(1, 2, "0", "1M")
	ctx, q := testContext(t, 120*time.Second), a.qemu.Monitor()
	ended := false
	for n := 0; !ended; n++ {
		a.resize(a.layout.Disks[0].Size+1<<20, a.layout.Disks[1].Size+1<<20)
		_, err := a.layout.Enlarge(ctx, &killed{q, n}, a.layout.Configured(), func() {})
		if ended = err == nil; !ended && !errors.Is(err, errKilled) {
			t.Fatalf("after %d commands: %v", n, err)
		}
		if st, err := a.qemu.QueryStatus(ctx); err != nil {
			t.Fatal(err)
		} else if on := a.drive(0); st.Running && on != nodeDisk(0) {
			t.Errorf("after %d commands the guest runs on %s", n, on)
		} else if on == nodeHeld(0) {
			if out := a.io(0, "write 0 4k"); !strings.Contains(out, "Input/output error") {
				t.Errorf("the placeholder takes writes: %s", out)
			}
		}
		if err := a.layout.Settle(ctx, &killed{q, n % 12}); err != nil && !errors.Is(err, errKilled) {
			t.Fatalf("after %d commands: %v", n, err)
		}
		if err := a.layout.Settle(ctx, q); err != nil {
			t.Fatalf("after %d commands, for the second time: %v", n, err)
		}
		a.ordinary()
		a.reads(0, 1, "0", "1M")
		a.reads(1, 2, "0", "1M")
		if n > 100 {
			t.Fatal("it never ends")
		}
	}
	a.enlarge()
}

// killed carries out some commands, and then no more.
type killed struct {
	QMP
	left int
}

var errKilled = errors.New("killed")

func (k *killed) Run(ctx context.Context, command string, args, result any) error {
	if k.left == 0 {
		return errKilled
	}
	k.left--
	return k.QMP.Run(ctx, command, args, result)
}

// TestRealEnlargeRefused: a disk that cannot grow is left as it is, with the reason, and the VM is
// not paused.
func TestRealEnlargeRefused(t *testing.T) {
	a := newHost(t, "a")
	a.makeImages()
	a.launch(false)
	for _, c := range []struct {
		size int64
		want string
	}{{testSize / 2, "set its size to 67108864"}, {1 << 50, "cannot hold a file"}} {
		if c.size > testSize && diskspace.AllowsLength(a.layout.Disks[0].Path, c.size) {
			continue // only some file systems, such as ext4, have a limit
		}
		a.resize(c.size)
		grown, err := a.layout.Enlarge(testContext(t, 60*time.Second), a.qemu.Monitor(), a.layout.Configured(), func() { t.Error("the guest is paused") })
		if err == nil || !strings.Contains(err.Error(), c.want) || len(grown) > 0 {
			t.Errorf("%d bytes: %+v, %v", c.size, grown, err)
		}
	}
	a.resize(2 * testSize)
	a.snapshot(0) // a backup makes no difference
	a.enlarge(0)
}

// TestRealStartWithoutEnlargement: a size that an image cannot have changes no image, and prevents
// no start.
func TestRealStartWithoutEnlargement(t *testing.T) {
	a := newHost(t, "a", QCOW2)
	a.makeImages()
	a.resize(1 << 62) // beyond the format
	a.launch(false)
	if err := a.layout.Look(testContext(t, 60*time.Second), a.qemu.Monitor()); err != nil || a.layout.Sizes()[0] != testSize {
		t.Errorf("the VM has disks of %v bytes: %v", a.layout.Sizes(), err)
	}
}

// TestRealEnlargeStopped: the image of a VM that does not run grows at its start, also one with
// what a takeover left.
func TestRealEnlargeStopped(t *testing.T) {
	a, b := newHost(t, "a", QCOW2, Raw), newHost(t, "b", QCOW2, Raw)
	a.makeImages()
	a.launch(false)
	x := protect(t, a, b)
	a.write(0, 1, "0", "1M")
	x.checkpoint()
	b.write(0, 2, "8M", "1M")
	b.write(1, 3, "8M", "1M")
	a.end()
	x.takeOver()
	b.write(1, 4, "63M", "1M")
	b.end()
	if _, err := os.Stat(filepath.Join(b.layout.Dir, "disk0-active.qcow2")); err != nil {
		t.Fatal(err)
	}
	b.resize(2*testSize, 2*testSize)
	b.launch(false)
	b.ordinary()
	b.reads(0, 1, "0", "1M")
	b.reads(0, 2, "8M", "1M")
	b.reads(1, 3, "8M", "1M")
	b.reads(1, 4, "63M", "1M")
	b.write(0, 5, "127M", "1M")
}

// TestRealEnlargeDevice: a disk on a block device grows when the device has grown, not before.
func TestRealEnlargeDevice(t *testing.T) {
	need.Root(t)
	a := newHost(t, "a", Raw)
	a.makeImages()
	file := a.layout.Disks[0].Path
	tool := func(args ...string) string {
		t.Helper()
		out, err := exec.Command("losetup", args...).CombinedOutput()
		if err != nil {
			t.Fatalf("losetup %v (needs root): %v: %s", args, err, out)
		}
		return strings.TrimSpace(string(out))
	}
	device := tool("--find", "--show", file)
	t.Cleanup(func() { tool("--detach", device) })
	a.layout.Disks[0].Path = device
	a.launch(false)
	a.write(0, 1, "0", "1M")
	a.resize(2 * testSize)
	if _, err := a.layout.Enlarge(testContext(t, 60*time.Second), a.qemu.Monitor(), a.layout.Configured(), func() { t.Error("the guest is paused") }); err == nil ||
		!strings.Contains(err.Error(), "lvextend") {
		t.Errorf("the device is too small: %v", err)
	}
	must.OK(t, os.Truncate(file, 2*testSize))
	tool("--set-capacity", device)
	a.reads(0, 1, "0", "1M")
	a.enlarge(0)
	a.reads(0, 1, "0", "1M")
	a.write(0, 2, "127M", "1M")
}
