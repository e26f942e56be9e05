package driver

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
	"colod/coordinator/driver/storage"
	"colod/coordinator/host/platform"
	"colod/coordinator/host/platformtest"
	"colod/coordinator/pair"
	"colod/coordinator/witness"
	"colod/internal/sys/procstat"
	"colod/internal/test/need"
	"colod/internal/util/statefile"
	"colod/qmp"
	"colod/qmp/disk"
)

// rollable is a VM that runs unprotected on host a, with a snapshot "old" of its disk.
func rollable(t *testing.T, changes ...func(*config.Pair)) (a *testSide, has func() string) {
	t.Helper()
	image := filepath.Join(t.TempDir(), "image")
	if err := os.WriteFile(image, bytes.Repeat([]byte("n"), 1<<20), 0o600); err != nil {
		t.Fatal(err)
	}
	p := newTestPair(t)
	p.change = func(c *config.Pair) {
		c.AutoProtect = false
		c.Disks = []config.Disk{{Path: image, Format: disk.Raw, Size: 1 << 20, Kind: string(disk.Replicated)}}
		for _, change := range changes {
			change(c)
		}
	}
	p.witness = &awayWitness{Witness: p.witness}
	a = p.start("a")
	a.awaitState("solo", "speaker")
	l := a.disks.Layout()
	s := &disk.Saved{Format: 1, ID: "1", Name: "old", Time: time.Now(), Disks: []disk.SavedDisk{{Format: disk.Raw, Size: 1 << 20}}}
	err := l.MayReceive(s)
	if err == nil {
		var f *os.File
		if f, err = l.Receiving(s, &s.Disks[0]); err == nil {
			_, err = f.Write(bytes.Repeat([]byte("o"), 1<<20))
			f.Close()
		}
	}
	if err == nil {
		err = l.Keep(s)
	}
	if err != nil {
		t.Fatal(err)
	}
	return a, func() string {
		t.Helper()
		b, err := os.ReadFile(image)
		if err != nil || len(b) != 1<<20 {
			t.Fatalf("the image has %d bytes: %v", len(b), err)
		}
		return string(b[:1])
	}
}

// TestRollback: the VM is shut down and started with the disks of the snapshot, and back again,
// also if it was shut down.
func TestRollback(t *testing.T) {
	need.Programs(t, "qemu-img")
	a, has := rollable(t)
	var said []string
	kept, err := a.Disks().Rollback(t.Context(), "old", api.RollbackRequest{}, func(p api.SnapshotProgress) {
		if p.Total == 0 { // how far a copy is, it says only of one that takes long
			said = append(said, p.What)
		}
	})
	if err != nil {
		t.Fatal(err, a.log.String())
	}
	if got := has(); got != "o" {
		t.Errorf("the guest has the disks %q", got)
	}
	a.awaitState("solo", "speaker")
	if got := strings.Join(said, ", "); got != "shutting the VM down, which may take up to 10s, starting the VM" {
		t.Errorf("it says: %s", got)
	}
	if err := a.Ask(t.Context(), pair.Ask{Op: pair.OpStop}); err != nil {
		t.Fatal(err)
	}
	if _, err := a.Disks().Rollback(t.Context(), kept.Name, api.RollbackRequest{}, func(api.SnapshotProgress) {}); err != nil {
		t.Fatal(err)
	}
	a.awaitState("solo", "speaker")
	if got := has(); got != "n" {
		t.Errorf("the guest, which was shut down, has the disks %q", got)
	}
	all, err := a.Disks().Snapshots()
	if err != nil || len(all) != 3 {
		t.Errorf("%d snapshots: %+v, %v", len(all), all, err)
	}
}

// TestRollbackToMemory: the VM resumes from the snapshot's memory once, even if the host loses
// power first. It boots if that memory is damaged, or if the request says so.
func TestRollbackToMemory(t *testing.T) {
	need.Programs(t, "qemu-img")
	for _, c := range []struct {
		name, memory, runs string
		boot, cut          bool
	}{
		{name: "whole", memory: "m", runs: "m"},
		{name: "damaged", memory: "", runs: ""},
		{name: "to boot", memory: "m", runs: "", boot: true},
		{name: "power cut", memory: "m", runs: "m", cut: true},
	} {
		a, has := rollable(t)
		l := a.disks.Layout()
		s, err := l.Find("old")
		var f *os.File
		if err == nil {
			f, err = l.SaveMemory(s, 1)
		}
		if err == nil {
			_, err = f.WriteString(c.memory)
			f.Close()
			s.Memory.Size = 1
		}
		if err == nil {
			s.Memory.VM, err = a.describeForSnapshot()
		}
		if err == nil {
			err = errors.Join(os.Rename(l.Disks[0].Path+".snapshots/old.memory.part", l.Disks[0].Path+".snapshots/old.memory"), l.Describe(s))
		}
		if err != nil {
			t.Fatal(err)
		}
		qemu := func() *platformtest.QEMU { return a.pair.Hosts.QEMU(a.dir) }
		if c.cut {
			back, err := l.PrepareRollback(t.Context(), s, disk.Saved{Format: 1, ID: "2", Name: "kept"}, func(int, int64, int64) {})
			if err == nil {
				back.Wished = false // the stored rollback names no request
				err = a.Ask(t.Context(), pair.Ask{Op: pair.OpStop})
			}
			if err == nil {
				err = l.Exchange(t.Context(), back)
			}
			if err != nil {
				t.Fatal(err)
			}
			a.end(t)
			a = a.restart()
		} else if kept, err := a.Disks().Rollback(t.Context(), "old", api.RollbackRequest{Boot: c.boot}, func(api.SnapshotProgress) {}); err != nil {
			t.Fatal(c.name, err, a.log.String())
		} else if (kept.Booted != "") != (c.name == "damaged") {
			t.Errorf("%s: it has booted because of %q", c.name, kept.Booted)
		}
		a.awaitState("solo", "speaker")
		if got := qemu().State(); got != c.runs || has() != "o" {
			t.Errorf("%s: the guest has the memory %q, want %q, and the disks %q", c.name, got, c.runs, has())
		}
		qemu().Die("a fault")
		a.await("another VM", func(api.PairStatus) bool { return qemu() != nil && qemu().Lives() })
		if got := qemu().State(); got != "" {
			t.Errorf("%s: its next VM goes on with the memory %q, which does not fit the disks any more", c.name, got)
		}
	}
}

// TestRollbackAfterRestart: the host loses power in the middle of a rollback without a wish.
// If the VM was ended for it, it is started with the disks of the snapshot. If not, it keeps its
// own. Nothing is left of the rollback.
func TestRollbackAfterRestart(t *testing.T) {
	need.Programs(t, "qemu-img")
	for _, ended := range []bool{true, false} {
		a, has := rollable(t)
		l := a.disks.Layout()
		to, err := l.Find("old")
		if err != nil {
			t.Fatal(err)
		}
		kept := disk.Saved{Format: 1, ID: "2", Name: "kept", Time: time.Now()}
		if _, err := l.PrepareRollback(t.Context(), to, kept, func(int, int64, int64) {}); err != nil {
			t.Fatal(err)
		}
		note := filepath.Join(l.Dir, "rollback.json")
		text, err := os.ReadFile(note)
		if err == nil {
			err = os.WriteFile(note, bytes.Replace(text, []byte(`"wished"`), []byte(`"unknown"`), 1), 0o600)
		}
		if err != nil {
			t.Fatal(err)
		}
		want := "n"
		if ended {
			want = "o"
			if err := a.Ask(t.Context(), pair.Ask{Op: pair.OpStop}); err != nil {
				t.Fatal(err)
			}
		}
		a.end(t)
		if qemu := a.pair.Hosts.QEMU(a.dir); qemu != nil {
			qemu.Die("the host has lost power")
		}
		a = a.restart()
		a.awaitState("solo", "speaker")
		a.await("the end of the rollback", func(api.PairStatus) bool {
			r, err := a.disks.Layout().Unfinished()
			return r == nil && err == nil
		})
		if got := has(); got != want {
			t.Errorf("ended %v: the guest has the disks %q, want %q", ended, got, want)
		}
	}
}

// awayWitness is a witness that can be made unreachable.
type awayWitness struct {
	witness.Witness
	away atomic.Bool
}

var errAway = errors.New("no member answers")

func (a *awayWitness) Get(ctx context.Context, vm string) (witness.Record, error) {
	if a.away.Load() {
		return witness.Record{}, errAway
	}
	return a.Witness.Get(ctx, vm)
}

func (a *awayWitness) Swap(ctx context.Context, prev, next witness.Record) (witness.Record, error) {
	if a.away.Load() {
		return witness.Record{}, errAway
	}
	return a.Witness.Swap(ctx, prev, next)
}

func (a *awayWitness) Ready(ctx context.Context, vms ...string) error {
	if a.away.Load() {
		return errAway
	}
	return a.Witness.Ready(ctx, vms...)
}

// TestRollbackTooLate: while the snapshot is copied the VM moves to another host, or the witness
// fails, without which the VM could not be started again. The VM is not shut down, and keeps its
// disks.
func TestRollbackTooLate(t *testing.T) {
	need.Programs(t, "qemu-img")
	refused := func(a *testSide, has func() string, meanwhile func()) {
		t.Helper()
		_, err := a.Disks().Rollback(t.Context(), "old", api.RollbackRequest{}, func(p api.SnapshotProgress) {
			if strings.HasPrefix(p.What, "shutting the VM down") {
				meanwhile()
			}
		})
		if err == nil || !strings.Contains(err.Error(), "keeps its disks") {
			t.Errorf("answered with: %v", err)
		}
		if left, err := a.disks.Layout().Unfinished(); left != nil || err != nil || has() != "n" {
			t.Errorf("left: %+v, %v; the disks are %q", left, err, has())
		}
	}
	a, has := rollable(t)
	arb := a.pair.witness.(*awayWitness) //nolint:forcetypeassert // it is made by rollable
	refused(a, has, func() { arb.away.Store(true) })
	a.awaitState("solo", "speaker")
	arb.away.Store(false)

	a.pair.change = func(c *config.Pair) { c.AutoProtect = false }
	b := a.pair.start("b")
	b.awaitState("standby", "none")
	refused(a, has, func() {
		if err := a.Ask(t.Context(), pair.Ask{Op: pair.OpStop}); err != nil {
			t.Error(err)
		}
		// until it knows of the end
		for b.Ask(t.Context(), pair.Ask{Op: pair.OpStart, Force: true}) != nil {
			time.Sleep(10 * time.Millisecond)
		}
	})
	b.awaitState("solo", "speaker")
}

// TestRollbackOfReleased: nothing is done with the disks of a VM that runs on without colod.
func TestRollbackOfReleased(t *testing.T) {
	a, has := rollable(t)
	if err := a.Ask(t.Context(), pair.Ask{Op: pair.OpStop}); err != nil {
		t.Fatal(err)
	}
	boot, err := procstat.Boot()
	if err != nil {
		t.Fatal(err)
	}
	vm, err := procstat.Process(os.Getpid())
	if err != nil {
		t.Fatal(err)
	}
	if err := statefile.Write(filepath.Join(a.state, "released"), "colod-released-1", map[string]any{"process": qmp.Process{PID: os.Getpid(), Start: vm.Start, Boot: boot}}); err != nil {
		t.Fatal(err)
	}
	_, err = a.Disks().Rollback(t.Context(), "old", api.RollbackRequest{}, func(p api.SnapshotProgress) { t.Error(p.What) })
	if err == nil || !strings.Contains(err.Error(), "still runs the VM") || has() != "n" {
		t.Errorf("answered with %v; the disks are %q", err, has())
	}
}

// slowBackups never end by themselves.
type slowBackups struct {
	storage.Backups
	began chan struct{}
}

func (b slowBackups) Backup(ctx context.Context, _ api.BackupRequest, _ platform.Moment, _ func(*api.BackupSnapshot) error) error {
	close(b.began)
	<-ctx.Done()
	return ctx.Err()
}

// TestHostEndsWhileMemoryIsSaved: the VM has to be copied to another host then, which QEMU cannot
// do while it saves the memory.
func TestHostEndsWhileMemoryIsSaved(t *testing.T) {
	a, _ := rollable(t)
	slow := slowBackups{began: make(chan struct{})}
	a.disks.Backups = slow
	done := make(chan error, 1)
	go func() {
		_, err := a.Disks().Take(t.Context(), api.SnapshotRequest{Memory: true}, func(api.SnapshotProgress) {})
		done <- err
	}()
	<-slow.began
	a.post(pair.Ask{Op: pair.OpHandover, Within: time.Minute})
	if err := <-done; err == nil || !strings.Contains(err.Error(), "this host is being shut down") {
		t.Errorf("the snapshot ends with %v", err)
	}
}
