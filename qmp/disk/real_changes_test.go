package disk

import (
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// logActivity starts the primary's activity log, and completes the first round.
func (x *protection) logActivity() *Activity {
	x.t.Helper()
	x.flush()
	a, err := x.p.layout.LogActivity(testContext(x.t, time.Minute), x.p.qemu.Monitor(), x.session, x.sock()+"-log", func(err error) { x.t.Error(err) })
	x.t.Cleanup(a.Close)
	must.OK(x.t, err)
	x.flush()
	return a
}

func (x *protection) flush() {
	x.t.Helper()
	ctx := testContext(x.t, time.Minute)
	must.OK(x.t, x.p.layout.FlushPrimary(ctx, Directly(x.p.qemu.Monitor()), filepath.Join(x.p.qemu.RunDir(), "snapshot")))
	must.OK(x.t, x.p.layout.FlushImages(ctx, x.sock()))
}

// copyChanges copies to a host with that trail, and checks that the images are equal afterwards. It
// ends both QEMUs.
func (x *protection) copyChanges(other Trail) Copied {
	x.t.Helper()
	ctx, q := testContext(x.t, 2*time.Minute), x.p.qemu.Monitor()
	log, _ := x.s.layout.ReadActivity()
	changes, err := x.p.layout.ChangesSince(ctx, q, other, log)
	must.OK(x.t, err)
	done, err := x.p.layout.Start(ctx, q, Sync{Sock: x.sock(), Session: x.session, Compare: x.compare(), Changes: changes})
	must.OK(x.t, err)
	must.OK(x.t, done.Whole)
	x.flush()
	x.cut()
	x.p.end()
	x.s.end()
	for i := range x.p.layout.Disks {
		if x.p.digest(i) != x.s.digest(i) {
			x.t.Errorf("disk %d differs after %+v", i, done)
		}
	}
	return done
}

// filledPair is a protected VM with 60 MiB of data on each disk.
func filledPair(t *testing.T, formats ...string) (a, b *host, x *protection) {
	a, b = newHost(t, "a", formats...), newHost(t, "b", formats...)
	a.makeImages()
	a.launch(false)
	for i := range formats {
		a.write(i, 1, "0", "60M")
	}
	return a, b, protect(t, a, b)
}

// overwrite changes a raw image as a lost page cache does.
func (h *host) overwrite(disk int, off int64, pattern byte, n int) {
	h.t.Helper()
	f, err := os.OpenFile(h.layout.Disks[disk].Path, os.O_WRONLY, 0)
	must.OK(h.t, err)
	defer f.Close()
	_, err = f.WriteAt([]byte(strings.Repeat(string(rune(pattern)), n)), off)
	must.OK(h.t, err)
}

// TestRealChangesAfterTakeover has each kind of difference: a write that only the lost primary's
// image has, one that only the other image has, and the writes of the secondary. None of them is in
// a sampled block.
func TestRealChangesAfterTakeover(t *testing.T) {
	a, b, x := filledPair(t, QCOW2, Raw)
	ctx := testContext(t, time.Minute)
	log := x.logActivity()
	a.write(0, 2, "10M", "40M")
	a.write(1, 2, "21M", "4k")
	must.OK(t, log.BeginRound(ctx, a.qemu.Monitor(), 2))
	a.write(1, 3, "21M", "4k") // the same block again, during the round
	x.flush()
	must.OK(t, log.EndRound(ctx, Directly(a.qemu.Monitor()), 2))
	if n := log.Size(); n != 1<<20 {
		t.Errorf("the log has %d bytes after the round, want one region", n)
	}
	// A snapshot comes and goes below the trap.
	a.snapshot(0)
	a.write(1, 4, "23M", "64k")
	a.dropSnapshot()
	a.write(1, 4, "25M", "64k")
	x.checkpoint()
	b.write(0, 5, "31M", "64k")
	x.cut()
	a.write(0, 6, "33M", "64k")
	a.write(1, 6, "35M", "512")
	a.write(1, 0, "39M", "64k")
	a.write(0, 6, "63M", "4k") // a hole, whose old content the trap reports as zeros
	a.io(0, "flush")
	a.end()
	for _, at := range []int64{21 << 20, 23 << 20, 25 << 20} {
		a.overwrite(1, at, 1, 4096)
	}
	must.OK(t, b.layout.Record(ctx, b.qemu.Monitor(), Trail{Session: x.session, Round: 2}))
	x.takeOver()
	b.write(1, 7, "37M", "100k")

	for _, wrong := range []Trail{{x.session, 3, true}, {x.session, 0, true}, {"other", 2, true}} {
		file, _ := a.layout.ReadActivity()
		if _, err := b.layout.ChangesSince(ctx, b.qemu.Monitor(), wrong, file); err == nil {
			t.Errorf("the trail %+v is accepted", wrong)
		}
	}
	done := prepare(t, b, a).copyChanges(Trail{x.session, 2, true})
	if !done.Partly || done.Read > 26<<20 {
		t.Errorf("%+v: want the log's regions and the samples", done)
	}
}

// TestRealChangesAfterBoot: the VM boots on the former primary, after both QEMUs were lost.
func TestRealChangesAfterBoot(t *testing.T) {
	a, b, x := filledPair(t, Raw)
	x.logActivity()
	a.write(0, 2, "21M", "4k")
	x.cut()
	a.end()
	b.end()
	b.overwrite(0, 21<<20, 1, 4096)
	a.launch(false)
	ctx, q := testContext(t, time.Minute), a.qemu.Monitor()
	must.OK(t, a.layout.RecordBoot(ctx, q, Trail{x.session, 1, true}))
	a.write(0, 3, "23M", "4k")
	if a.layout.RecordBoot(ctx, q, Trail{"late", 1, true}) == nil {
		t.Error("a record begins after the guest's first write")
	}
	if _, err := a.layout.ChangesSince(ctx, q, Trail{"late", 1, false}, nil); err == nil {
		t.Error("a late record counts")
	}
	if done := prepare(t, a, b).copyChanges(Trail{x.session, 1, false}); !done.Partly {
		t.Errorf("%+v", done)
	}
}

// TestRealChangesUnexplained: a sample that differs has everything compared, or nothing
// overwritten.
func TestRealChangesUnexplained(t *testing.T) {
	a, b, x := filledPair(t, Raw)
	x.logActivity()
	b.end()
	x.goOn()
	b.overwrite(0, 20<<20, 9, 2<<20)
	ctx, q := testContext(t, time.Minute), a.qemu.Monitor()
	changes, err := a.layout.ChangesSince(ctx, q, Trail{x.session, 1, false}, nil)
	must.OK(t, err)
	changes.Strict = true
	strict := prepare(t, a, b)
	_, err = a.layout.Start(ctx, q, Sync{Sock: strict.sock(), Session: strict.session, Compare: strict.compare(), Changes: changes})
	if !errors.Is(err, ErrUnexplained) || strict.streamP.Stats().Out > 0 {
		t.Errorf("a strict copy has sent %d bytes: %v", strict.streamP.Stats().Out, err)
	}
	strict.cut()
	b.end()
	if done := prepare(t, a, b).copyChanges(Trail{x.session, 1, false}); done.Partly || !done.Compared {
		t.Errorf("%+v", done)
	}
}

// TestRealUnloggedWrite: without colod, no write reaches an image unless its region is in the log.
func TestRealUnloggedWrite(t *testing.T) {
	a, _, x := filledPair(t, Raw)
	log := x.logActivity()
	a.write(0, 2, "1M", "4k")
	log.Close()
	if out := a.io(0, "write -P 3 9M 4k"); !strings.Contains(out, "failed") {
		t.Errorf("a write without the log: %s", out)
	}
	a.reads(0, 1, "9M", "4k")
	x.goOn()
	a.write(0, 3, "9M", "4k")
	if got, want := fmt.Sprint(a.graph()), "[colod-base0 colod-disk0]"; got != want {
		t.Errorf("the nodes are %s, want %s", got, want)
	}
}
