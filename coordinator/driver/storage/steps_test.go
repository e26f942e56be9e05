package storage

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"colod/coordinator/driver/storage/images"
	"colod/coordinator/host/platform"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/test/syncwatch"
	"colod/internal/util/statefile"
	"colod/qmp"
	"colod/qmp/disk"
	"colod/qmp/qemutest"
	"colod/qmp/qmptest"
)

// These tests pin the steps of docs/dev/resync.md, one by one.

// fakeQEMU has a monitor that accepts every command.
type fakeQEMU struct {
	platform.QEMU
	monitor *qmp.Monitor
}

func (qemu fakeQEMU) Monitor() *qmp.Monitor { return qemu.monitor }

// launch gives the host a QEMU with these block nodes. seen is called before each command is
// answered.
func (n *trailHost) launch(t *testing.T, nodes string, seen func(qmptest.Command)) *platform.Running {
	q, err := qmp.Dial(t.Context(), qmptest.Serve(t, qmptest.Greeting, func(c *qmptest.Conn, cmd qmptest.Command) {
		seen(cmd)
		switch cmd.Name {
		case "query-block-exports":
			c.Return(cmd, `[{"id": "another"}]`) // so the NBD server counts as running
		case "query-named-block-nodes":
			c.Return(cmd, nodes)
		case "human-monitor-command":
			c.Return(cmd, `""`)
		case "query-block":
			c.Return(cmd, `[{"inserted": {"iops_wr": 1}}]`)
		case "query-jobs":
			c.Return(cmd, "[]")
		default:
			c.Return(cmd, "")
		}
	}), nil)
	must.OK(t, err)
	t.Cleanup(func() { q.Close() })
	qemu := &platform.Running{QEMU: fakeQEMU{monitor: q}}
	n.Turns = func(_ time.Duration, job func(platform.Turn)) error { job(platform.Turn{QEMU: qemu}); return nil }
	return qemu
}

func (n *trailHost) connect(t *testing.T, secondary *trailHost) {
	var served sync.WaitGroup
	t.Cleanup(served.Wait)
	n.session.Dial = func(context.Context) (net.Conn, error) {
		a, b := net.Pipe()
		served.Go(func() { _ = secondary.Serve(t.Context(), b, secondary.session) })
		return a, nil
	}
}

// savedRound returns the round in the trail's file, or 0 if there is none.
func (n *trailHost) savedRound() uint64 {
	var saved trail
	_ = statefile.Read(n.trailPath(), trailKind, &saved)
	return saved.Round
}

func TestSecondaryFlushesBeforeItNotesARound(t *testing.T) {
	for _, failure := range []error{nil, syscall.EIO} {
		primary, secondary := newTrailHost(t), newTrailHost(t)
		primary.connect(t, secondary)
		var atFlush atomic.Uint64
		secondary.writeOut = func(context.Context, *Session) error { atFlush.Store(secondary.savedRound()); return failure }
		err := primary.session.sendRound(t.Context(), 2)
		if good := failure == nil; atFlush.Load() != 1 || (err == nil) != good || (secondary.savedRound() == 2) != good {
			t.Errorf("flush: %v, in round %d; answer: %v, with round %d", failure, atFlush.Load(), err, secondary.savedRound())
		}
	}
}

// The log forgets only after both flushes, the wait for QEMU's reports, and the primary's note.
func TestRoundEndsAfterAllSteps(t *testing.T) {
	need.Programs(t, "qemu-nbd")
	for _, failing := range []string{"nothing", "own flush", "other flush", "a write"} {
		primary, secondary := newTrailHost(t), newTrailHost(t)
		primary.connect(t, secondary)
		var flushed, dropped atomic.Pointer[time.Time]
		qemu := primary.launch(t, "[]", func(cmd qmptest.Command) {
			if cmd.Name == "query-named-block-nodes" { // to remove the older bitmaps
				dropped.Store(new(time.Now()))
			}
		})
		secondary.writeOut = func(context.Context, *Session) error {
			flushed.Store(new(time.Now()))
			primary.session.faulted.Store(failing == "a write")
			if failing == "other flush" {
				return syscall.EIO
			}
			return nil
		}
		log, err := primary.layout.LogActivity(t.Context(), emptyQEMU{}, "s", filepath.Join(primary.VMDir, "log"), nil)
		t.Cleanup(log.Close)
		must.OK(t, err)
		if failing != "own flush" {
			qemutest.ServeNBD(t, primary.server(), "colod-flushed-disk0", "-f", "raw", primary.image)
		}
		err = primary.endRound(t.Context(), qemu, primary.session, log, 2)
		if good := failing == "nothing"; (err == nil) != good || (primary.savedRound() == 2) != good || (dropped.Load() != nil) != good {
			t.Fatalf("%s fails: %v, round %d, dropped at %v", failing, err, primary.savedRound(), dropped.Load())
		} else if good && dropped.Load().Sub(*flushed.Load()) <= time.Second {
			t.Error("the round has ended while QEMU may hold back the event of a failed write")
		}
	}
}

func TestTrailIsSynced(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		n := newTrailHost(t)
		isRound := func(round uint64) func() bool { return func() bool { return n.savedRound() == round } }
		w.Require(t, n.image, isRound(1), func() error { return n.saveRound(n.session, 2, true, n.images()) })
		w.Require(t, n.layout.Dir, isRound(3), func() error { return n.saveRound(n.session, 3, true, n.images()) })
		w.Require(t, n.layout.Dir, isRound(0), func() error { n.removeTrail(); return nil })
	})
}

func TestTrailGoesBeforeOtherWrites(t *testing.T) {
	// Each returns when the first write may come, and calls check then or earlier.
	for name, begin := range map[string]func(n *trailHost, check func()){
		"alone": func(n *trailHost, check func()) {
			must.OK(t, n.leaveReplication(platform.Turn{QEMU: n.launch(t, "[]", func(qmptest.Command) { check() })}))
		},
		"a takeover":         func(n *trailHost, _ func()) { n.recordTakeover(t.Context(), emptyQEMU{}, n.session) },
		"a VM without a log": func(n *trailHost, _ func()) { n.followTrail(t.Context(), emptyQEMU{}) },
		"a boot": func(n *trailHost, _ func()) {
			n.Left()
			must.OK(t, n.BeforeLaunch(platform.Turn{}, false, false, false))
		},
		"a copy": func(n *trailHost, check func()) {
			_ = talkWith(t, n.Disks, "t", func(d *talker) {
				must.OK(t, d.listen())
				_, err := d.begin(func(string) (bool, error) { return false, nil })
				must.OK(t, err)
				check()
			})
		},
	} {
		n := newTrailHost(t)
		n.writeOut = func(context.Context, *Session) error { return nil }
		check := func() {
			if n.savedRound() != 0 {
				t.Errorf("%s: the images have a trail", name)
			}
		}
		begin(n, check)
		check()
	}
}

func TestForcedStartTrustsNoTrail(t *testing.T) {
	for _, forced := range []bool{false, true} {
		n := newTrailHost(t)
		n.Left()
		if must.OK(t, n.BeforeLaunch(platform.Turn{}, false, false, forced)); (n.bootTrail.Load() == nil) != forced {
			t.Errorf("forced %v: the VM starts with the trail %+v", forced, n.bootTrail.Load())
		}
	}
}

func TestTrailOfOtherSizeIsNotOffered(t *testing.T) {
	n := newTrailHost(t)
	if n.offerTrail() == nil {
		t.Fatal("there is no trail")
	}
	if n.trail.Load().Sizes[0] /= 2; n.offerTrail() != nil {
		t.Error("the trail of a smaller disk is offered")
	}
}

// A device has no times, so its trail holds only from the end of a QEMU to the next secondary.
// After a boot, a crosscheck checks it.
func TestTrailOfADevice(t *testing.T) {
	n := newTrailHost(t)
	n.layout.Disks[0].Path = os.DevNull
	for _, c := range []struct{ incoming, ended, restarted, holds bool }{
		{true, true, false, true}, {false, true, false, true}, {true, false, false, false}, {true, true, true, false},
	} {
		tr := *n.trail.Load()
		if tr.Files, tr.Ended = n.images(), c.ended; c.restarted {
			tr.Boot = "another"
		}
		if err := n.doubtTrail(&tr, c.incoming); (err == nil) != c.holds {
			t.Errorf("%+v: %v", c, err)
		}
	}
}

// formerPrimary has the bitmaps of session s.
type formerPrimary struct{}

func (formerPrimary) Run(_ context.Context, _ string, _, result any) error {
	return json.Unmarshal([]byte(`[{"node-name": "colod-disk0", "dirty-bitmaps": [{"name": "colod.s.1"}]}]`), result)
}

func TestKnownDamageHasAllCompared(t *testing.T) {
	for _, known := range []findings{{}, {Host: "b"}, {Unknown: "why"}} {
		n := newTrailHost(t)
		n.findings.Store(&known)
		changes := n.findChanges(t.Context(), formerPrimary{}, &talker{trail: &disk.Trail{Session: "s", Round: 1}})
		if (changes != nil) != (known == findings{}) {
			t.Errorf("with %+v, the changes are %+v", known, changes)
		}
	}
}

func TestLeaseFollowsTheWrites(t *testing.T) {
	n := newTrailHost(t)
	must.OK(t, n.changeTrail(func(t *trail) bool { t.Until = 1; return true }))
	synctest.Test(t, func(t *testing.T) { // its clock runs when all wait
		n.Ctx = t.Context()
		go n.renewLease(&Session{Name: "s", Ctx: t.Context()})
		time.Sleep(images.LeaseTime / 3)
	})
	if n.trail.Load().Until <= n.lastChange() {
		t.Error("the lease is behind the last write")
	}
}

// The power may fail just after the first write that follows a rest. And only what is in the file
// counts then.
func TestLeaseLeadsAfterARest(t *testing.T) {
	n := newTrailHost(t)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Unix(0, n.lastChange())))
		n.Ctx = t.Context()
		go n.renewLease(&Session{Name: "s", Ctx: t.Context()})
		for range 100 {
			time.Sleep(images.LeasePoll)
			synctest.Wait()
			var saved trail
			must.OK(t, statefile.Read(n.trailPath(), trailKind, &saved))
			if left := time.Until(time.Unix(0, saved.Until)); left < 2*images.LeasePoll {
				t.Fatalf("the saved lease has %v left", left)
			}
		}
	})
}

// A new file at each renewal would cost an idle VM two commits of the journal every 2 s.
func TestLeaseIsRenewedInPlace(t *testing.T) {
	n := newTrailHost(t)
	// several sectors
	must.OK(t, n.changeTrail(func(t *trail) bool { t.Files = slices.Repeat(t.Files, 16); return true }))
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Unix(0, n.lastChange())))
		n.Ctx = t.Context()
		go n.renewLease(&Session{Name: "s", Ctx: t.Context()})
		time.Sleep(images.LeaseTime)
		synctest.Wait()
		first, err := os.Open(n.trailPath()) // so no later file gets its inode
		must.OK(t, err)
		defer first.Close()
		time.Sleep(time.Minute)
		synctest.Wait()
		var saved trail
		must.OK(t, statefile.Read(fmt.Sprint("/proc/self/fd/", first.Fd()), trailKind, &saved))
		if saved.Until < time.Now().UnixNano() {
			t.Error("the lease has moved to another file")
		}
	})
}

// A host that was set back is known by this note of the other one, also if the image's ctime is
// lost.
func TestWriteWithinTheLeaseIsNoted(t *testing.T) {
	n := newTrailHost(t)
	synctest.Test(t, func(t *testing.T) {
		time.Sleep(time.Until(time.Unix(0, n.lastChange())))
		must.OK(t, n.changeTrail(func(t *trail) bool { t.Lead = new(int64); t.Renew(0); return true }))
		n.Ctx = t.Context()
		go n.renewLease(&Session{Name: "s", Ctx: t.Context()})
		time.Sleep(2 * images.LeasePoll)
	})
	var saved trail
	if must.OK(t, statefile.Read(n.trailPath(), trailKind, &saved)); saved.Written != n.lastChange() {
		t.Errorf("the note has %d, want %d", saved.Written, n.lastChange())
	}
}

// A VM whose QEMU colod has not seen end may have been started by hand meanwhile.
func TestLeaseAloneStartsNoTrustedVM(t *testing.T) {
	n := newTrailHost(t)
	tr := *n.trail.Load()
	tr.Until = math.MaxInt64
	if n.doubtTrail(&tr, true) != nil || n.doubtTrail(&tr, false) == nil {
		t.Errorf("for a secondary: %v; for a start: %v", n.doubtTrail(&tr, true), n.doubtTrail(&tr, false))
	}
}

// Clients get answers as soon as BeforeFree returns.
func TestTakeoverRecordsAndSyncs(t *testing.T) {
	n := newTrailHost(t)
	must.OK(t, n.saveRound(n.session, 2, false, n.images()))
	for _, name := range []string{"disk0-hidden.qcow2", "disk0-active.qcow2"} {
		must.OK(t, os.WriteFile(filepath.Join(n.layout.Dir, name), nil, 0o600))
	}
	var recorded atomic.Bool
	qemu := n.launch(t, `[{"node-name": "colod-active0"}]`, func(cmd qmptest.Command) {
		if cmd.Name == "block-dirty-bitmap-add" && strings.Contains(string(cmd.Args), `"colod-base0"`) {
			recorded.Store(true)
		}
	})
	must.OK(t, n.BeforeFree(t.Context(), platform.Turn{QEMU: qemu}, n.session))
	if g, err := n.layout.Ledger(); err != nil || !g.Synced || !recorded.Load() {
		t.Errorf("%+v, %v; the image has a bitmap: %v", g, err, recorded.Load())
	}
}

// The ledger's note is what syncs the removal of the trail.
func TestTakeoverWithoutItsNoteVoidsTheLease(t *testing.T) {
	syncwatch.Run(t, func(w *syncwatch.Watcher) {
		n := newTrailHost(t)
		until := time.Now().Add(images.LeasePoll).UnixNano()
		must.OK(t, n.changeTrail(func(t *trail) bool { t.Until = until; return true }))
		qemu := n.launch(t, `[{"node-name": "colod-active0"}]`, func(qmptest.Command) {})
		must.OK(t, w.Fail(n.layout.Dir, func() error { return n.BeforeFree(t.Context(), platform.Turn{QEMU: qemu}, n.session) }))
		if n.lastChange() <= until {
			t.Error("a trail that returns after a power cut would cover the commit of the overlays")
		}
	})
}

func TestBetterImagesOutlastTheCopy(t *testing.T) {
	primary, secondary := newTrailHost(t), newTrailHost(t)
	primary.connect(t, secondary)
	secondary.session.KeepFormer = true
	secondary.writeOut = func(context.Context, *Session) error { return nil }
	must.OK(t, errors.Join(secondary.layout.SetAside([]bool{false}, true), os.WriteFile(secondary.image, []byte("a copy"), 0o600)))
	talk, err := primary.session.talk(t.Context())
	must.OK(t, err)
	defer talk.close()
	must.OK(t, talk.listen())
	_, err = talk.begin(func(string) (bool, error) { return false, nil })
	must.OK(t, errors.Join(err, talk.equal()))
	if kept, err := os.ReadFile(secondary.image + ".undamaged"); err != nil || !strings.HasPrefix(string(kept), "data") {
		t.Errorf("the former image is gone: %v", err)
	}
}

func TestStoppedVMIsRetriedBeforeTheNextCopy(t *testing.T) {
	n := newTrailHost(t)
	qemu := n.launch(t, "[]", func(qmptest.Command) {})
	retried := false
	n.Go = func(fn func()) { fn() }
	n.Turns = func(time.Duration, func(platform.Turn)) error { retried = true; return nil }
	n.note(qemu, disk.Fault{Where: disk.InVM}, "paused")
	n.AfterFree(platform.Turn{QEMU: qemu})
	if !retried {
		t.Error("the guest stays paused")
	}
}

func TestCopyOfAnEarlierColodIsOrphaned(t *testing.T) {
	n := newTrailHost(t)
	q, err := n.launch(t, `[{"node-name": "colod-saved0"}]`, func(qmptest.Command) {}).QMP()
	must.OK(t, err)
	if n.followTrail(t.Context(), q); !n.orphaned.Load() {
		t.Error("the copy would stay, and stop the guest at its next write")
	}
}

func TestMemoryIsNotSavedDuringTheCommit(t *testing.T) {
	n := newTrailHost(t)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	var looks atomic.Int32
	qemu := n.launch(t, `[{"node-name": "colod-active0"}]`, func(cmd qmptest.Command) {
		if cmd.Name == "query-named-block-nodes" && looks.Add(1) == 3 {
			cancel()
		}
	})
	n.QEMU = func() *platform.Running { return qemu }
	r := &Requests{Disks: n.Disks, DescribeVM: func() (json.RawMessage, error) { return nil, nil }}
	if _, err := r.openMemory(ctx, &disk.Saved{}); !errors.Is(err, context.Canceled) {
		t.Errorf("it has not waited: %v", err)
	}
}
