package disk

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"math"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/test/syncwatch"
	"colod/qmp"
	"colod/qmp/disk/activitylog"
	"colod/qmp/nbd"
	"colod/qmp/qemutest"
)

// These tests pin the steps of docs/dev/resync.md, of a takeover and of a restore, without a QEMU.

// fakeQEMU accepts every command, and keeps it with its arguments as JSON.
type fakeQEMU struct {
	answers  map[string]string // JSON, by command
	commands []string
}

func (q *fakeQEMU) Run(_ context.Context, command string, args, result any) error {
	arguments, err := json.Marshal(args)
	q.commands = append(q.commands, command+" "+string(arguments))
	if answer, is := q.answers[command]; is {
		return json.Unmarshal([]byte(answer), result)
	}
	return err
}

// got reports whether a command had all these words.
func (q *fakeQEMU) got(words ...string) bool {
	return slices.ContainsFunc(q.commands, func(c string) bool {
		return !slices.ContainsFunc(words, func(word string) bool { return !strings.Contains(c, word) })
	})
}

// withBitmaps returns a QEMU with a gate, an activity log, and bitmaps of a session on a block
// node.
func withBitmaps(node, session string, numbers ...uint64) *fakeQEMU {
	n := blockNode{Name: node}
	for _, number := range numbers {
		n.Bitmaps = append(n.Bitmaps, bitmap{Name: bitmapName(session, number)})
	}
	list, _ := json.Marshal([]blockNode{n, {Name: nodeGate(0)}, {Name: nodeLog(0)}})
	return &fakeQEMU{answers: map[string]string{
		"query-named-block-nodes": string(list),
		"query-block-exports":     `[{"id": "another"}]`, // so the NBD server counts as running
	}}
}

func withOneImage(t *testing.T) *Layout {
	dir := t.TempDir()
	l := &Layout{Dir: t.TempDir(), Disks: []Disk{{Path: filepath.Join(dir, "image"), Format: Raw, Size: 4 << 20, Kind: Replicated}}}
	must.OK(t, os.WriteFile(l.Disks[0].Path, make([]byte, l.Disks[0].Size), 0o600))
	return l
}

func runTool(t *testing.T, name string, args ...string) {
	t.Helper()
	if out, err := exec.Command(name, args...).CombinedOutput(); err != nil {
		t.Fatalf("%s %q: %v: %s", name, args, err, out)
	}
}

func TestTrappedWriteIsLoggedOrReported(t *testing.T) {
	need.Programs(t, "qemu-io")
	l, sock := withOneImage(t), filepath.Join(t.TempDir(), "s")
	var failed atomic.Bool
	a, err := l.LogActivity(t.Context(), &fakeQEMU{}, "s", sock, func(error) { failed.Store(true) })
	t.Cleanup(a.Close)
	must.OK(t, err)
	write := func(at string) {
		runTool(t, "qemu-io", "-f", Raw, "-c", "write "+at+" 64k", "nbd+unix:///"+exportName(0)+"?socket="+sock)
	}
	write("3M")
	log, err := l.ReadActivity()
	must.OK(t, err)
	regions, err := activitylog.Parse(log, "s", l.Sizes())
	if must.OK(t, err); !slices.Contains(regions[0], nbd.Range{Off: 3 << 20, Len: activitylog.RegionSize}) || failed.Load() {
		t.Errorf("the log has %v; failed: %v", regions, failed.Load())
	}
	must.OK(t, a.log.Close())
	if write("0"); !failed.Load() {
		t.Error("a write has passed without the log, and without a report")
	}
}

func TestRoundReplacesTrapsAndDropsOlderBitmaps(t *testing.T) {
	l := withOneImage(t)
	a, err := l.LogActivity(t.Context(), &fakeQEMU{}, "s", filepath.Join(t.TempDir(), "s"), nil)
	t.Cleanup(a.Close)
	must.OK(t, err)
	q := withBitmaps(nodeDisk(0), "s", 1, 2)
	must.OK(t, a.BeginRound(t.Context(), q, 2))
	if !q.got("bitmap-add", bitmapName("s", 2)) || !q.got("blockdev-reopen", nodeTraps(0)[0]) || q.got("bitmap-remove") {
		t.Errorf("the round begins with %q", q.commands)
	}
	must.OK(t, a.EndRound(t.Context(), Directly(q), 2))
	if !q.got("bitmap-remove", bitmapName("s", 1)) || q.got("bitmap-remove", bitmapName("s", 2)) {
		t.Errorf("the round ends with %q", q.commands)
	}
}

func TestFlushReachesTheImage(t *testing.T) {
	need.Programs(t, "qemu-nbd")
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		l, sock, export := withOneImage(t), filepath.Join(t.TempDir(), "s"), flushPrefix+exportName(0)
		qemutest.ServeNBD(t, sock, export, "-f", Raw, l.Disks[0].Path)
		vm, err := nbd.Dial(t.Context(), sock, export)
		must.OK(t, err)
		defer vm.Close()
		flush := func() error { return l.FlushPrimary(t.Context(), Directly(withBitmaps("", "")), sock) }
		must.OK(t, vm.Zero(nbd.Range{Len: blockSize}))
		w.Require(t, l.Disks[0].Path, nil, flush)
		must.OK(t, vm.Zero(nbd.Range{Len: blockSize}))
		if w.Fail(l.Disks[0].Path, flush) == nil {
			t.Error("a failed flush is not reported")
		}
	})
}

// The secondary notes a round first, so it is at most one ahead of the primary.
func TestChangesNeedRoundsThatFit(t *testing.T) {
	l := withOneImage(t)
	written := nbd.Range{Off: 3 << 20, Len: activitylog.RegionSize}
	log, err := activitylog.Create(l.activityPath(), "s", l.Sizes())
	must.OK(t, err)
	must.OK(t, errors.Join(log.Mark(0, written), log.Close()))
	content, err := l.ReadActivity()
	must.OK(t, err)
	stayed, moved := withBitmaps(nodeDisk(0), "s", 5), withBitmaps(nodeBase(0), "s"+givenSuffix, 5)
	for _, c := range []struct {
		here  *fakeQEMU
		other Trail
		fits  bool
	}{
		{stayed, Trail{"s", 4, false}, false}, {stayed, Trail{"s", 5, false}, true}, {stayed, Trail{"s", 5, true}, false},
		{moved, Trail{"s", 3, true}, false}, {moved, Trail{"s", 4, true}, true}, {moved, Trail{"s", 5, true}, true}, {moved, Trail{"s", 6, true}, false},
		{moved, Trail{"s", 4, false}, false}, {moved, Trail{"s", 6, false}, true}, {moved, Trail{"s", 7, false}, false},
		{moved, Trail{"t", 5, true}, false},
	} {
		changes, err := l.ChangesSince(t.Context(), c.here, c.other, content)
		if (err == nil) != c.fits || c.fits && slices.Contains(changes.regions(0), written) != (c.here == moved) {
			t.Errorf("moved %v, %+v: %+v, %v", c.here == moved, c.other, changes, err)
		}
	}
}

func TestBootBitmapPrecedesAllWrites(t *testing.T) {
	for _, highest := range []int{0, 512} {
		stats := fmt.Sprintf(`[{"node-name": %q, "stats": {"wr_highest_offset": %d}}]`, nodeBase(0), highest)
		q := &fakeQEMU{answers: map[string]string{"query-blockstats": stats}}
		err := withOneImage(t).RecordBoot(t.Context(), q, Trail{Session: "s", Round: 1})
		if inTime := highest == 0; (err == nil) != inTime || q.got(bitmapName("s"+givenSuffix, 1)) != inTime {
			t.Errorf("written up to %d: %v, %q", highest, err, q.commands)
		}
	}
}

func TestChangesAreSampled(t *testing.T) {
	m := &image{size: 1024 * blockSize, data: slices.Repeat([]uint64{math.MaxUint64}, 17)}
	logged := nbd.Range{Off: 8 * blockSize, Len: 16 * blockSize} // between two samples
	w, _ := (&Changes{logged: [][]nbd.Range{{logged}}}).walk(0, m)
	var parts []nbd.Range
	for part, ok := w.next(); ok; part, ok = w.next() {
		parts = append(parts, part)
	}
	if _, unread := divide([]nbd.Range{logged}, sorted(parts)); len(unread) > 0 || total(parts) != logged.Len+samples*sampleBlocks*blockSize {
		t.Errorf("%v is read", parts)
	}
}

func TestDifferenceNeedsARecord(t *testing.T) {
	need.Programs(t, "qemu-img")
	l, dir := withOneImage(t), t.TempDir()
	image, sock := filepath.Join(dir, "image"), filepath.Join(dir, "s")
	runTool(t, "qemu-img", "create", "-f", QCOW2, image, "4M")
	runTool(t, "qemu-img", "bitmap", "--add", image, writtenBitmap)
	runTool(t, "qemu-io", "-c", "write 1M 64k", image)
	qemutest.ServeNBD(t, sock, exportPrefix+nodeDisk(0), "-r", "-B", writtenBitmap, image)
	s := &Sync{Compare: &Compare{Server: sock}, Changes: &Changes{session: "s", logged: [][]nbd.Range{{{Len: activitylog.RegionSize}}}}}
	for off, want := range map[int64]error{0: nil, 1 << 20: nil, 2 << 20: ErrUnexplained} { // in the log, the bitmap, and neither
		_, err := l.explain(t.Context(), withBitmaps(nodeBase(0), "s"+givenSuffix, 1), s, 0, []nbd.Range{{Off: off, Len: blockSize}})
		if !errors.Is(err, want) {
			t.Errorf("a difference at %d: %v, want %v", off, err, want)
		}
	}
	log, err := activitylog.Create(filepath.Join(dir, "log"), "s", l.Sizes())
	must.OK(t, err)
	must.OK(t, errors.Join(log.Mark(0, nbd.Range{Len: 1}), log.Close()))
	logged, err := os.ReadFile(filepath.Join(dir, "log"))
	must.OK(t, err)
	for excuse, passing := range map[activitylog.Excuse][]int64{activitylog.Nowhere: nil, activitylog.Written: {1 << 20}, activitylog.Logged: {0, 1 << 20}} {
		s.Crosscheck = &activitylog.Crosscheck{Terms: activitylog.Terms{0: excuse}, Logs: [][]byte{nil, logged}}
		for _, off := range []int64{0, 1 << 20, 3 << 20} {
			err := l.crosscheckDisk(t.Context(), withBitmaps(nodeBase(0), "s"+givenSuffix, 1), s, 0, []nbd.Range{{Off: off, Len: blockSize}})
			if (err == nil) != slices.Contains(passing, off) {
				t.Errorf("a difference at %d, excused if %s: %v", off, excuse, err)
			}
		}
	}
}

// withOverlays returns the disk of a secondary that has written nothing.
func withOverlays(t *testing.T) *Layout {
	need.Programs(t, "qemu-img")
	l := withOneImage(t)
	runTool(t, "qemu-img", "create", "-f", QCOW2, "-b", l.Disks[0].Path, "-F", Raw, l.hidden(0))
	runTool(t, "qemu-img", "create", "-f", QCOW2, "-b", l.hidden(0), "-F", QCOW2, l.active(0))
	return l
}

func TestTakeoverSyncsInOrder(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		l, q := withOverlays(t), &fakeQEMU{}
		ledger := func() Ledger { g, _ := l.Ledger(); return g }
		promote := func() error { return l.Promote(t.Context(), q) }
		for path, promoted := range map[string]bool{l.hidden(0): false, l.active(0): false, l.Dir: true} {
			w.Require(t, path, func() bool { return ledger().Promoted == promoted }, promote)
			if !ledger().Synced || !q.got(nodeHidden(0)+" flush") || !q.got(nodeActive(0)+" flush") {
				t.Errorf("%+v after %q", ledger(), q.commands)
			}
			must.OK(t, os.Remove(l.ledgerPath()))
		}
		if err := w.Fail(l.active(0), promote); !errors.Is(err, ErrUnsynced) || !ledger().Promoted || ledger().Synced {
			t.Errorf("an overlay is not synced: %v, %+v", err, ledger())
		}

		// QEMU has ended before the end of its commit.
		must.OK(t, l.update(true, func(g *Ledger) { g.Synced = true }))
		w.Require(t, l.Disks[0].Path, func() bool { return ledger().Committing }, func() error {
			_, err := l.FinishTakeover(t.Context(), nil)
			return err
		})
	})
}

// lateQEMU misses its time for each flush, and answers all else.
type lateQEMU struct{ fakeQEMU }

func (q *lateQEMU) Run(ctx context.Context, command string, args, result any) error {
	if command == "human-monitor-command" {
		return &qmp.Error{Command: command, Cause: qmp.ErrNoReply}
	}
	return q.fakeQEMU.Run(ctx, command, args, result)
}

func TestLateQEMUIsAskedAgain(t *testing.T) {
	l := withOverlays(t)
	err := l.Promote(t.Context(), &lateQEMU{})
	if g, _ := l.Ledger(); !errors.Is(err, qmp.ErrNoReply) || errors.Is(err, ErrUnsynced) || g.Promoted {
		t.Errorf("the guest takes over with overlays that are not on the disk: %v, %+v", err, g)
	}
}

// colod may have ended between the ledger's note and the end of the hold.
func TestRepeatedTakeoverEndsTheHold(t *testing.T) {
	l, q := withOverlays(t), &fakeQEMU{}
	must.OK(t, l.notePromoted(true))
	if must.OK(t, l.Promote(t.Context(), q)); !q.got("block_set_io_throttle", `"iops_wr":0`) {
		t.Errorf("QEMU has got only %q", q.commands)
	}
}

func TestExchangeSyncsInOrder(t *testing.T) {
	need.Programs(t, "qemu-img")
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		for _, step := range []string{"the old disk", "the renames"} {
			l, s := withSaved(t)
			r := ready(t, l, s, "kept")
			last := r.Moves[len(r.Moves)-1]
			path, moved := last.Image, false
			if step == "the renames" {
				path, moved = filepath.Dir(last.Image), true
			}
			w.Require(t, path, func() bool {
				noted, _ := l.Unfinished() // so that the next colod completes it
				return noted != nil && noted.Stage == rollbackMoves && exists(last.Copy) != moved
			}, func() error { return l.Exchange(t.Context(), r) })
		}
	})
}

func TestRestoreNeedsDisksThatFit(t *testing.T) {
	l := withOneImage(t)
	size := l.Disks[0].Size
	must.OK(t, l.FitRestore([]SavedDisk{{Size: size}}))
	for _, disks := range [][]SavedDisk{
		nil, {{Size: size + 512}}, {{Size: 0}}, {{Size: size, Bytes: size + 1}}, {{Disk: 1, Size: size}}, {{Size: size}, {Size: size}},
	} {
		if l.FitRestore(disks) == nil {
			t.Errorf("%+v fit a disk of %d bytes", disks, size)
		}
	}
}

func TestFailedTransferRestoresNothing(t *testing.T) {
	l, s := withSaved(t)
	_, err := l.PrepareRestore(t.Context(), "a backup", s.Disks, nil, Saved{Format: 1, ID: "kept", Name: "kept"},
		func(d SavedDisk, f *os.File) error { return errors.Join(f.Truncate(d.Size), io.ErrUnexpectedEOF) }, func(int, int64, int64) {})
	if r, _ := l.Unfinished(); !errors.Is(err, io.ErrUnexpectedEOF) || r != nil {
		t.Errorf("%v; ready is %+v", err, r)
	}
	l.begins(t, "new")
}

// Each of these notes forbids a start, so it must not be lost with the host's page cache.
func TestLedgerNotesAreSynced(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		for _, note := range []func(*Layout) error{
			func(l *Layout) error { return l.BeginCopy("s", "b") },
			func(l *Layout) error { return l.LeftBehind("b") },
		} {
			l := withOneImage(t)
			w.Require(t, l.Dir, func() bool { return exists(l.ledgerPath()) }, func() error { return note(l) })
		}
	})
}

func TestNoRotationWhileRegionsAreOpened(t *testing.T) {
	a, err := withOneImage(t).LogActivity(t.Context(), &fakeQEMU{}, "s", filepath.Join(t.TempDir(), "s"), nil)
	t.Cleanup(a.Close)
	must.OK(t, errors.Join(err, a.lockOpening(t.Context())))
	ctx, cancel := context.WithCancel(t.Context())
	cancel()
	if err := a.BeginRound(ctx, &fakeQEMU{}, 2); !errors.Is(err, context.Canceled) {
		t.Errorf("the round has not waited: %v", err)
	}
}

// Only a mirror that blocks writes copies their buffers, and by default a trap fails a write that
// it cannot report.
func TestGateCopiesAndTrapHolds(t *testing.T) {
	l, q := withOneImage(t), &fakeQEMU{}
	must.OK(t, errors.Join(l.addGate(t.Context(), q, 0, nodeDisk(0)), l.replaceTrap(t.Context(), q, nil, 0, nodeDisk(0))))
	if !q.got("blockdev-mirror", nodeBounce(0), "write-blocking") || !q.got("copy-before-write", nodeLog(0)) || q.got("break-snapshot") {
		t.Errorf("QEMU gets %q", q.commands)
	}
}

func TestDigestCoversTheWholeBlock(t *testing.T) {
	d, block := newDigester([sha256.Size]byte{}, nil), make([]byte, blockSize)
	defer d.end()
	var plain, changed digest
	d.sum(&plain, 1, 0, block)
	for _, at := range []int{0, blockSize / 2, blockSize - 1} {
		block[at] = 1
		if d.sum(&changed, 1, 0, block); changed == plain {
			t.Errorf("byte %d does not count", at)
		}
		block[at] = 0
	}
}

type unreadable struct{ source }

func (unreadable) Read([]byte, int64) (bool, error) { return false, &nbd.Error{Errno: syscall.EIO} }

// Without a digest of its own, it would be equal to a block of zeros.
func TestUnreadableBlockIsMarked(t *testing.T) {
	j := &task{from: &image{size: blockSize, data: []uint64{1}}, size: blockSize}
	d := &digester{share: share{began: time.Now()}}
	if err := d.chunk(j, unreadable{}, make([]byte, readSize)); err != nil || !slices.Equal(j.all, []digest{unread}) {
		t.Errorf("%x, %v", j.all, err)
	}
}
