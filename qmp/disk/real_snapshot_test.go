package disk

import (
	"context"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// snapshot takes a snapshot of a running VM, and returns where readers find it. limit, if it is not
// 0, limits what is kept for a disk.
func (h *host) snapshot(limit int64) (sock string, disks []SnapshotDisk) {
	h.t.Helper()
	ctx, q := testContext(h.t, 60*time.Second), h.qemu.Monitor()
	server := filepath.Join(h.dir, "snapshot")
	err := h.layout.MakeKept(ctx)
	if err == nil && limit > 0 {
		err = os.Truncate(h.layout.kept(0), limit)
	}
	for _, step := range []func(context.Context, QMP) error{h.layout.PrepareSnapshot, h.layout.TakeSnapshot} {
		if err == nil {
			err = step(ctx, q)
		}
	}
	if err == nil {
		disks, err = h.layout.OfferSnapshot(ctx, q, server)
	}
	must.OK(h.t, err)
	// Readers come as colod lets them.
	sock = filepath.Join(h.dir, "readers")
	l, err := net.Listen("unix", sock)
	must.OK(h.t, err)
	rctx, cancel := context.WithCancel(context.Background())
	done := make(chan struct{})
	go func() {
		defer close(done)
		for {
			c, err := l.Accept()
			if err != nil {
				return
			}
			if err := ServeSnapshot(rctx, c, server); err != nil {
				h.t.Error(err)
			}
		}
	}()
	h.t.Cleanup(func() { cancel(); l.Close(); <-done })
	return sock, disks
}

// snapshotPaused takes a snapshot together with the VM's memory.
func (h *host) snapshotPaused(sock string) {
	h.t.Helper()
	ctx := testContext(h.t, 60*time.Second)
	must.OK(h.t, h.layout.MakeKept(ctx))
	_, err := h.qemu.SaveState(ctx, io.Discard, func(ctx context.Context) error { return h.layout.SnapshotPaused(ctx, h.qemu.Monitor(), sock) })
	must.OK(h.t, err)
}

func (h *host) dropSnapshot() {
	h.t.Helper()
	must.OK(h.t, h.layout.DropSnapshot(testContext(h.t, 60*time.Second), h.qemu.Monitor()))
	left, err := filepath.Glob(filepath.Join(h.layout.Dir, "*kept*"))
	if err != nil || len(left) > 0 {
		h.t.Errorf("left of the snapshot: %q, %v", left, err)
	}
}

// graph is the names of QEMU's block nodes, without those that QEMU has named.
func (h *host) graph() []string {
	h.t.Helper()
	ns, err := nodes(testContext(h.t, 30*time.Second), h.qemu.Monitor())
	must.OK(h.t, err)
	var names []string
	for n := range ns {
		if !strings.HasPrefix(n, "#") {
			names = append(names, n)
		}
	}
	slices.Sort(names)
	return names
}

// holds reads an image, or a snapshot, with QEMU's tester.
func holds(t *testing.T, source string, pattern, at, length string) {
	t.Helper()
	out, err := exec.Command("qemu-io", "-r", "-f", "raw", "-c", "read -P "+pattern+" "+at+" "+length, source).CombinedOutput()
	if err != nil || strings.Contains(string(out), "failed") {
		t.Errorf("%s at %s: want %s: %v: %s", source, at, pattern, err, out)
	}
}

// TestRealSnapshot: a snapshot of several disks keeps what they held, while the VM writes and is
// protected, through the loss and the return of the secondary; and nothing of it stays.
func TestRealSnapshot(t *testing.T) {
	a, b := newHost(t, "a", QCOW2, Raw), newHost(t, "b", QCOW2, Raw)
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "1M")
	a.write(1, 2, "5M", "1M")
	x := protect(t, a, b)
	before := a.graph()

	sock, disks := a.snapshot(0)
	if len(disks) != 2 || disks[1].Size != testSize {
		t.Fatalf("snapshot: %+v", disks)
	}
	source := func(i int) string { return "nbd+unix:///" + disks[i].Export + "?socket=" + sock }
	old := func() {
		t.Helper()
		holds(t, source(0), "1", "0", "1M")
		holds(t, source(0), "0", "2M", "1M")
		holds(t, source(1), "2", "5M", "1M")
	}
	a.write(0, 3, "512k", "2M")
	a.write(1, 4, "5M", "64k")
	old()
	x.checkpoint()
	b.reads(0, 3, "512k", "2M") // what the VM writes goes to the other host as ever
	a.write(0, 5, "0", "64k")
	old()

	// The secondary is lost, and another one is made, while the snapshot is read.
	b.end()
	x.goOn()
	a.write(0, 6, "9M", "64k")
	x = protect(t, a, b)
	a.write(1, 7, "9M", "64k")
	x.checkpoint()
	b.reads(0, 6, "9M", "64k")
	b.reads(1, 7, "9M", "64k")
	old()

	image := filepath.Join(a.dir, "backup.qcow2")
	if out, err := exec.Command("qemu-img", "convert", "-f", "raw", "-O", "qcow2", source(0), image).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	a.dropSnapshot()
	if after := a.graph(); !slices.Equal(before, after) {
		t.Errorf("the block graph was %q, and is %q", before, after)
	}
	a.write(0, 8, "0", "64k")
	x.checkpoint()
	b.reads(0, 8, "0", "64k")
	raw := filepath.Join(a.dir, "backup.raw")
	if out, err := exec.Command("qemu-img", "convert", "-f", "qcow2", "-O", "raw", image, raw).CombinedOutput(); err != nil {
		t.Fatalf("%v: %s", err, out)
	}
	holds(t, raw, "1", "0", "1M")
	holds(t, raw, "0", "1M", "63M")

	// The survivor of a takeover has snapshots too.
	a.end()
	x.takeOver()
	x.committed()
	sock, disks = b.snapshot(0)
	b.write(0, 9, "0", "64k")
	holds(t, source(0), "8", "0", "64k")
	b.dropSnapshot()
	b.reads(0, 9, "0", "64k")

	// Its disks go with its memory, and are copied to the other host as ever.
	sock = filepath.Join(b.qemu.RunDir(), "snapshot") // which all share
	b.snapshotPaused(sock)
	b.write(0, 10, "0", "64k")
	disks, err := b.layout.OfferSnapshot(testContext(t, 60*time.Second), b.qemu.Monitor(), sock)
	must.OK(t, err)
	holds(t, source(0), "9", "0", "64k")
	x = protect(t, b, a)
	b.write(0, 11, "64k", "64k")
	x.checkpoint()
	a.reads(0, 10, "0", "64k")
	a.reads(0, 11, "64k", "64k")
	b.dropSnapshot()
}

// TestRealSnapshotFull: where there is no more room for what the VM overwrites the snapshot ends,
// and the VM does not notice.
func TestRealSnapshotFull(t *testing.T) {
	a := newHost(t, "a")
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "32M")
	sock, disks := a.snapshot(8 << 20)
	source := "nbd+unix:///" + disks[0].Export + "?socket=" + sock
	a.write(0, 2, "0", "32M")
	a.reads(0, 2, "0", "32M")
	if out, err := exec.Command("qemu-io", "-r", "-f", "raw", "-c", "read -P 1 0 32M", source).CombinedOutput(); err == nil && !strings.Contains(string(out), "failed") {
		t.Errorf("the snapshot lacks something, and is read all the same: %s", out)
	}
	if !a.layout.SnapshotFull() {
		t.Error("it is not known that there was no room")
	}
	a.dropSnapshot()
	a.reads(0, 2, "0", "32M")
}

// TestServeSnapshotSlow: what the server sends is taken although the reader takes nothing, and a
// reader that asks for too much is cut off.
func TestServeSnapshotSlow(t *testing.T) {
	sock := filepath.Join(t.TempDir(), "s")
	l, err := net.Listen("unix", sock)
	must.OK(t, err)
	defer l.Close()
	const most = maxBacklog - 1<<20
	sent := make(chan error, 1)
	go func() {
		c, err := l.Accept()
		if err != nil {
			sent <- err
			return
		}
		defer c.Close()
		part := make([]byte, 1<<20)
		for range most >> 20 {
			if _, err := c.Write(part); err != nil {
				sent <- err
				return
			}
		}
		sent <- nil
		for err == nil {
			_, err = c.Write(part)
		}
	}()
	here, there := net.Pipe() // it takes nothing that is not read
	defer here.Close()
	if err := ServeSnapshot(testContext(t, 60*time.Second), there, sock); !errors.Is(err, errBacklog) {
		t.Errorf("ended by %v", err)
	}
	if err := <-sent; err != nil {
		t.Errorf("the server had to wait: %v", err)
	}
}
