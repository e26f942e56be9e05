package disk

import (
	"context"
	"crypto/sha256"
	"errors"
	"fmt"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"go.uber.org/goleak"

	"colod/internal/sys/netconn"
	"colod/internal/test/conntest"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp"
	"colod/qmp/nbd"
	"colod/qmp/qmptest"
	"colod/qmp/relay"
)

// The tests named TestReal use the installed QEMU. Their VM runs only the firmware, which finds
// nothing to boot; what a VM would write is written by QEMU's own tester (qemu-io) through the VM's
// device.

func TestMain(m *testing.M) {
	end := qmptest.Tidy()
	code := m.Run()
	if code == 0 {
		if err := goleak.Find(); err != nil {
			fmt.Fprintln(os.Stderr, err)
			code = 1
		}
	}
	end()
	os.Exit(code)
}

var buildShim = sync.OnceValues(func() (string, error) {
	dir, err := os.MkdirTemp("", "colod-shim-")
	if err != nil {
		return "", err
	}
	// What qemu-io prints goes to QEMU's log, and is wanted there at once.
	lines := filepath.Join(dir, "lines.c")
	if err := os.WriteFile(lines, []byte("#include <stdio.h>\n__attribute__((constructor)) static void f(void) { setvbuf(stdout, NULL, _IOLBF, 0); }\n"), 0o600); err != nil {
		return "", err
	}
	var libs []string
	for _, src := range []string{"../../deploy/lab/shim/tcg-shim.c", lines} {
		so := filepath.Join(dir, filepath.Base(src)+".so")
		out, err := exec.Command("cc", "-O2", "-shared", "-fPIC", "-o", so, src, "-ldl").CombinedOutput()
		if err != nil {
			return "", fmt.Errorf("compile %s: %w: %s", src, err, out)
		}
		libs = append(libs, so)
	}
	return strings.Join(libs, ":"), nil
})

func testContext(t testing.TB, d time.Duration) context.Context {
	t.Helper()
	ctx, cancel := context.WithTimeout(context.Background(), d)
	t.Cleanup(cancel)
	return ctx
}

// host is one host of a test: a directory, its images, and a QEMU or none.
type host struct {
	t      testing.TB
	name   string
	dir    string
	layout *Layout
	qemu   *qmp.QEMU

	unchecked bool // launch without the check
	confined  bool // QEMU is in a sandbox, as colod starts it
	devices   []string
	machine   string
}

const testSize = 64 << 20

func newHost(t testing.TB, name string, formats ...string) *host {
	t.Helper()
	dir, err := os.MkdirTemp("", "colod-disk-")
	must.OK(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	h := &host{t: t, name: name, dir: dir, layout: &Layout{Dir: filepath.Join(dir, "disks")}}
	if len(formats) == 0 {
		formats = []string{QCOW2}
	}
	for i, f := range formats {
		h.layout.Disks = append(h.layout.Disks, Disk{Path: filepath.Join(dir, fmt.Sprintf("disk%d.%s", i, f)), Format: f, Size: testSize, Kind: Replicated})
	}
	must.OK(t, h.layout.Validate())
	return h
}

func (h *host) makeImages() {
	h.t.Helper()
	need.Programs(h.t, "qemu-img")
	for i := range h.layout.Disks {
		must.OK(h.t, h.layout.make(testContext(h.t, 30*time.Second), &h.layout.Disks[i]))
	}
}

func (h *host) launch(incoming bool) {
	h.t.Helper()
	ctx := testContext(h.t, 60*time.Second)
	must.OK(h.t, h.tryLaunch(ctx, incoming))
}

func (h *host) tryLaunch(ctx context.Context, incoming bool) error {
	need.QEMU(h.t)
	need.Programs(h.t, "cc")
	so, err := buildShim()
	if err != nil {
		return err
	}
	if !h.unchecked {
		if err := h.layout.Check(ctx, incoming); err != nil {
			return err
		}
	}
	if incoming {
		err = h.layout.MakeOverlays(ctx)
	} else {
		_, err = h.layout.Recover(ctx)
	}
	if err != nil {
		return err
	}
	reach := []string{qmp.ReachEverything} // the tests have sockets of their own
	if h.confined {
		reach = nil
	}
	qemu, err := qmp.Launch(ctx, qmp.QEMUConfig{
		Name: "guest", Binary: os.Getenv("COLOD_QEMU"), Machine: h.machine, Accel: qmp.TCG, Memory: 64 << 20, RunDir: filepath.Join(h.dir, "vm"), Env: []string{"LD_PRELOAD=" + so},
		Args: slices.Concat(h.layout.Args(incoming), h.devices, []string{"-compat", "deprecated-input=reject"}), Reach: reach,
	}, incoming)
	if err != nil {
		return err
	}
	h.qemu = qemu
	h.t.Cleanup(func() { h.kill(qemu) })
	return h.layout.Look(ctx, qemu.Monitor())
}

func (h *host) kill(qemu *qmp.QEMU) {
	ctx, cancel := context.WithTimeout(context.Background(), 20*time.Second)
	defer cancel()
	if err := qemu.Kill(ctx); err != nil {
		h.t.Error(err)
	}
	qemu.Close()
}

// end kills the host's QEMU.
func (h *host) end() {
	h.kill(h.qemu)
	h.qemu = nil
}

// io lets QEMU's tester do something through the VM's device, and returns what it said.
func (h *host) io(disk int, command string) string {
	h.t.Helper()
	log := filepath.Join(h.qemu.RunDir(), qmp.FileLog)
	before, err := os.ReadFile(log)
	must.OK(h.t, err)
	device := devicePath(disk)
	if h.layout.Bus == Virtio || h.layout.Bus == "" {
		device += "/virtio-backend"
	}
	line := fmt.Sprintf("qemu-io -d %s %q", device, command)
	var out string
	must.OK(h.t, h.qemu.Monitor().Run(testContext(h.t, 60*time.Second), "human-monitor-command", obj{"command-line": line}, &out))
	after, err := os.ReadFile(log)
	must.OK(h.t, err)
	return strings.TrimSpace(out + string(after[len(before):]))
}

func (h *host) write(disk int, pattern byte, at, length string) {
	h.t.Helper()
	if out := h.io(disk, fmt.Sprintf("write -P %d %s %s", pattern, at, length)); !strings.Contains(out, "bytes at offset") {
		h.t.Fatalf("%s: write %d at %s: %s", h.name, pattern, at, out)
	}
}

func (h *host) reads(disk int, pattern byte, at, length string) {
	h.t.Helper()
	if out := h.io(disk, fmt.Sprintf("read -P %d %s %s", pattern, at, length)); !strings.Contains(out, "bytes at offset") || strings.Contains(out, "verification failed") {
		h.t.Fatalf("%s: want %d at %s: %s", h.name, pattern, at, out)
	}
}

// digest is the digest of the content of a disk whose QEMU has ended.
func (h *host) digest(disk int) string {
	h.t.Helper()
	d := h.layout.Disks[disk]
	raw := filepath.Join(h.dir, "raw")
	defer os.Remove(raw)
	if out, err := exec.Command("qemu-img", "convert", "-f", d.Format, "-O", "raw", d.Path, raw).CombinedOutput(); err != nil {
		h.t.Fatalf("%v: %s", err, out)
	}
	b, err := os.ReadFile(raw)
	must.OK(h.t, err)
	return fmt.Sprintf("%x", sha256.Sum256(b))
}

// protection is two hosts in COLO.
type protection struct {
	progress         func(Progress) // may be nil
	t                testing.TB
	p, s             *host
	session          string
	rp, rs           *relay.Relay
	streamP, streamS *Stream
	refused          chan error   // what the secondary's host saw of refusals
	flushes          atomic.Int64 // requests of the primary to write the other images out to the disk
	wire             sync.RWMutex // see stopWire
	given            bool         // the primary has given the VM away, paused
}

var sessions int

// prepare launches the secondary and opens the stream between the two.
func prepare(t testing.TB, p, s *host) *protection {
	t.Helper()
	ctx := testContext(t, 120*time.Second)
	sessions++
	x := &protection{t: t, p: p, s: s, session: fmt.Sprintf("t-%d", sessions)}
	s.launch(true)
	server := filepath.Join(s.qemu.RunDir(), "nbd-"+x.session)
	must.OK(t, s.layout.Export(ctx, s.qemu.Monitor(), server))
	x.refused = make(chan error, 16)
	x.streamS = NewSecondaryStream(func(err error) {
		select {
		case x.refused <- err:
		default:
		}
	})
	t.Cleanup(x.streamS.Cut)
	var err error
	x.streamP, err = NewPrimaryStream(x.sock(), func(ctx context.Context) (net.Conn, error) {
		a, b := conntest.Loopback(t)
		count := &flushCounter{Conn: a}
		count.asks.Asked = func(r nbd.Request) {
			if r.IsFlush() {
				x.flushes.Add(1)
			}
		}
		return count, x.streamS.Join(ctx, delayedConn{b, &x.wire}, server)
	}, nil)
	must.OK(t, err)
	t.Cleanup(x.streamP.Cut)
	return x
}

// flushCounter is a connection to the other host's images.
type flushCounter struct {
	net.Conn
	asks nbd.Follower
}

func (c *flushCounter) NetConn() net.Conn { return c.Conn }
func (c *flushCounter) CloseWrite() error { return netconn.CloseWrite(c.Conn) }

func (c *flushCounter) Write(b []byte) (int, error) {
	c.asks.Follow(b)
	return c.Conn.Write(b)
}

func (x *protection) sock() string { return filepath.Join(x.p.qemu.RunDir(), "disk-"+x.session) }

// compare is what lets the two hosts compare their images.
func (x *protection) compare() *Compare {
	ctx := testContext(x.t, 120*time.Second)
	a, b := conntest.Loopback(x.t)
	secret := [sha256.Size]byte{7}
	done, layout, sock := make(chan struct{}), x.s.layout, filepath.Join(x.s.qemu.RunDir(), "nbd-"+x.session) // QEMU may end meanwhile
	go func() {
		defer close(done)
		defer b.Close()
		// The asking side may hang up on unread answers. The kernel reports the reset once, to
		// whichever of read and write comes first; a write after that gets EPIPE.
		err := layout.AnswerDigests(ctx, b, sock, secret)
		if err != nil && !errors.Is(err, syscall.ECONNRESET) && !errors.Is(err, syscall.EPIPE) {
			x.t.Error(err)
		}
	}()
	x.t.Cleanup(func() { a.Close(); <-done })
	return &Compare{Conn: a, Secret: secret, Server: filepath.Join(x.p.qemu.RunDir(), "snapshot")}
}

// copyDisks is the first part of protect; it returns whether only changes were copied, and how many
// bytes.
func (x *protection) copyDisks() (changed bool, bytes uint64) {
	x.t.Helper()
	ctx := testContext(x.t, 120*time.Second)
	o, err := x.s.layout.Offer()
	must.OK(x.t, err)
	q := x.p.qemu.Monitor()
	since := ""
	if ok, err := x.p.layout.Knows(ctx, q, o.Base); err != nil {
		x.t.Fatal(err)
	} else if ok {
		since = o.Base
	}
	must.OK(x.t, x.s.layout.BeginCopy(x.session, x.p.name))
	done, err := x.p.layout.Start(ctx, q, Sync{Sock: x.sock(), Session: x.session, Since: since, Compare: x.compare(), Given: o.Given, Progress: x.progress})
	if err != nil || done.Whole != nil || done.Compared != (since == "") {
		x.t.Fatalf("since %q: %+v, %v; the stream: %v", since, done, err, x.streamP.Err())
	}
	return done.Changed, x.streamP.Stats().Out
}

func protect(t testing.TB, p, s *host) *protection {
	t.Helper()
	x := prepare(t, p, s)
	began := time.Now()
	changed, n := x.copyDisks()
	t.Logf("session %s: disks copied in %v, changes only %v, %d bytes", x.session, time.Since(began).Round(time.Millisecond), changed, n)
	x.streamP.ConfirmEarly()
	x.copyVM()
	return x
}

func (x *protection) copyVM() {
	t := x.t
	t.Helper()
	ctx := testContext(t, 120*time.Second)
	a, b := conntest.Loopback(t)
	in := filepath.Join(x.s.qemu.RunDir(), "mem-"+x.session)
	out := filepath.Join(x.p.qemu.RunDir(), "mem-"+x.session)
	must.OK(t, x.s.qemu.PrepareSecondary(ctx, in))
	beforeLoad, err := x.s.qemu.BeforeLoad(ctx)
	must.OK(t, err)
	if x.rs, err = relay.NewSecondary(ctx, b, in, relay.Options{BeforeLoad: beforeLoad}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(x.rs.Cut)
	if x.rp, err = relay.NewPrimary(out, func(context.Context) (net.Conn, error) { return a, nil }, relay.Options{}); err != nil {
		t.Fatal(err)
	}
	t.Cleanup(x.rp.Cut)
	if _, err := x.p.qemu.StartColo(ctx, out); err != nil {
		t.Fatal(err)
	}
	// What a checkpoint empties need not be written out first.
	if n := x.s.unflushed(); len(n) != 2*len(x.s.layout.replicated()) {
		t.Errorf("only %q are not written out in checkpoints", n)
	}
	must.OK(t, x.s.layout.EndCopy(x.session))
}

// unflushed are the block nodes that QEMU never writes out to the disk.
func (h *host) unflushed() (names []string) {
	h.t.Helper()
	var nodes []struct {
		Name  string `json:"node-name"`
		Cache struct {
			No bool `json:"no-flush"`
		}
	}
	must.OK(h.t, h.qemu.Monitor().Run(testContext(h.t, 60*time.Second), "query-named-block-nodes", obj{"flat": true}, &nodes))
	for _, n := range nodes {
		if n.Cache.No {
			names = append(names, n.Name)
		}
	}
	slices.Sort(names)
	return names
}

// checkpoint takes one; nothing may have been refused until then.
func (x *protection) checkpoint() {
	x.t.Helper()
	select {
	case err := <-x.refused:
		x.t.Errorf("refused: %v", err)
	default:
	}
	if _, err := x.p.qemu.Checkpoint(testContext(x.t, 60*time.Second)); err != nil {
		x.t.Fatal(err)
	}
}

func (x *protection) cut() {
	x.streamP.Cut()
	x.streamS.Cut()
	if x.rp != nil {
		x.rp.Cut()
		x.rs.Cut()
	}
}

// takeOver is the loss of the primary; the secondary is one alone afterwards.
func (x *protection) takeOver() {
	x.t.Helper()
	ctx := testContext(x.t, 60*time.Second)
	x.cut()
	began := time.Now()
	must.OK(x.t, x.s.layout.StopExport(ctx, x.s.qemu.Monitor()))
	if x.given {
		must.OK(x.t, x.s.layout.Taken(ctx, x.s.qemu.Monitor(), x.session))
	}
	must.OK(x.t, x.s.layout.Promote(ctx, x.s.qemu.Monitor()))
	if n := x.s.unflushed(); len(n) > 0 {
		x.t.Errorf("the guest is about to run alone, and %q are not written out", n)
	}
	if _, err := x.s.qemu.LostHeartbeat(ctx); err != nil {
		x.t.Fatal(err)
	}
	x.t.Logf("session %s: taken over in %v", x.session, time.Since(began))
	must.OK(x.t, x.s.layout.Leave(ctx, x.s.qemu.Monitor()))
	if st, err := x.s.qemu.QueryStatus(ctx); err != nil || !st.Running {
		x.t.Fatalf("guest does not run: %+v, %v", st, err)
	}
}

func (x *protection) committed() {
	x.t.Helper()
	ctx := testContext(x.t, 60*time.Second)
	began := time.Now()
	must.OK(x.t, x.s.layout.AwaitCommit(ctx, x.s.qemu.Monitor()))
	x.t.Logf("session %s: overlays committed after %v", x.session, time.Since(began))
	must.OK(x.t, x.s.layout.Committed())
}

// goOn is the loss of the secondary.
func (x *protection) goOn() {
	x.t.Helper()
	ctx := testContext(x.t, 60*time.Second)
	x.cut()
	if _, err := x.p.qemu.LostHeartbeat(ctx); err != nil {
		x.t.Fatal(err)
	}
	must.OK(x.t, x.p.layout.Leave(ctx, x.p.qemu.Monitor()))
	if st, err := x.p.qemu.QueryStatus(ctx); err != nil || !st.Running {
		x.t.Fatalf("guest does not run: %+v, %v", st, err)
	}
}

func TestRealTakeOver(t *testing.T) {
	a, b := newHost(t, "a", QCOW2, Raw), newHost(t, "b", QCOW2, Raw)
	a.layout.Bus, b.layout.Bus = SCSI, SCSI // with virtio, each write would be flushed
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "1M")
	a.write(1, 2, "5M", "1M")
	x := protect(t, a, b)
	// Before a checkpoint each copy sees its own writes.
	a.write(0, 3, "2M", "64k")
	a.write(1, 2, "5M", "64k")
	b.reads(0, 0, "2M", "64k")
	b.reads(0, 1, "0", "1M")
	// Both hosts may lose their power after the checkpoint.
	before := x.flushes.Load()
	x.checkpoint()
	if n := x.flushes.Load() - before; n < 2 {
		t.Errorf("a checkpoint has %d of the other node's 2 images written out to the disk", n)
	}
	// The same holds when the VM asks for a flush.
	a.write(0, 3, "2M", "64k")
	before = x.flushes.Load()
	a.io(0, "flush")
	if x.flushes.Load() == before {
		t.Error("what the guest wants to be safe is not written out to the other node's disk")
	}
	b.reads(0, 3, "2M", "64k")
	b.reads(1, 2, "5M", "1M")
	// The primary is ahead in one place, the secondary in another.
	a.write(0, 4, "4M", "64k")
	a.write(0, 5, "0", "64k")
	b.write(0, 6, "8M", "64k")
	a.end()
	x.takeOver()
	b.reads(0, 0, "4M", "64k")
	b.reads(0, 1, "0", "1M")
	b.reads(0, 6, "8M", "64k")
	b.write(0, 7, "9M", "64k")
	x.committed()
	b.reads(0, 1, "0", "1M")
	b.reads(0, 6, "8M", "64k")
	b.reads(0, 7, "9M", "64k")
	b.reads(1, 2, "5M", "1M")

	// And back again, with the survivor as primary.
	x = protect(t, b, a)
	b.write(0, 8, "10M", "64k")
	x.checkpoint()
	a.write(0, 9, "11M", "64k")
	b.end()
	x.takeOver()
	x.committed()
	for _, c := range []struct {
		pattern byte
		at, n   string
	}{{1, "0", "1M"}, {0, "4M", "64k"}, {6, "8M", "64k"}, {7, "9M", "64k"}, {8, "10M", "64k"}, {9, "11M", "64k"}} {
		a.reads(0, c.pattern, c.at, c.n)
	}
}
