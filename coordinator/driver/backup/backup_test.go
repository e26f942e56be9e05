package backup

import (
	"context"
	"errors"
	"path/filepath"
	"strings"
	"sync"
	"testing"
	"time"

	"go.uber.org/goleak"

	"colod/coordinator/api"
	"colod/coordinator/host/platform"
	"colod/coordinator/pair"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp"
	"colod/qmp/agent"
	"colod/qmp/disk"
	"colod/qmp/qmptest"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

// ofMonitor is a QEMU of which only the monitor is used.
type ofMonitor struct {
	platform.QEMU
	q *qmp.Monitor
}

func (v ofMonitor) Monitor() *qmp.Monitor { return v.q }
func (v ofMonitor) Died() <-chan struct{} { return nil }

// backedUp makes the backups of a protected VM, as far as a fake monitor allows. QEMU ends when it
// gets the command named by dies. turns is held by whoever works on QEMU.
func backedUp(t *testing.T, dies string) (k *Backups, turns *sync.Mutex, wait func()) {
	need.Programs(t, "qemu-img")
	q, err := qmp.Dial(t.Context(), qmptest.Serve(t, qmptest.Greeting, func(c *qmptest.Conn, cmd qmptest.Command) {
		if cmd.Name == dies {
			c.Close()
			return
		}
		answer := map[string]string{"query-named-block-nodes": "[]", "qom-get": `""`, "query-block-exports": "[]"}
		if err := c.Return(cmd, answer[cmd.Name]); err != nil {
			t.Error(err)
		}
	}), nil)
	must.OK(t, err)
	t.Cleanup(func() { q.Close() })
	dir := t.TempDir()
	qemu := &platform.Running{QEMU: ofMonitor{q: q}}
	var work sync.WaitGroup
	turns = new(sync.Mutex)
	return &Backups{
		VM: "g", Ctx: t.Context(), Go: work.Go, QEMU: func() *platform.Running { return qemu }, Agent: func() *agent.Client { return nil },
		Layout: &disk.Layout{Dir: dir, Disks: []disk.Disk{{Path: filepath.Join(dir, "image"), Format: disk.Raw, Kind: disk.Replicated, Size: 1 << 20}}},
		Turns: func(_ time.Duration, job func(platform.Turn)) error {
			turns.Lock()
			defer turns.Unlock()
			job(platform.Turn{QEMU: qemu})
			return nil
		},
		Where: func() (pair.State, pair.Role, string) { return pair.Protected, pair.Primary, "" }}, turns, work.Wait
}

// TestBackupOfDyingQEMU: a QEMU that ends in the middle of a step is named as the reason, not the
// monitor's command.
func TestBackupOfDyingQEMU(t *testing.T) {
	k, _, wait := backedUp(t, "blockdev-reopen")
	if err := k.Backup(t.Context(), api.BackupRequest{}, nil, nil); !errors.Is(err, errQEMUEnded) {
		t.Errorf("the backup ended with: %v", err)
	}
	wait()
}

// TestReasonBeforeCleaning: a backup's reader is told at once why it has ended, also while QEMU is
// busy with a copy.
func TestReasonBeforeCleaning(t *testing.T) {
	k, turns, wait := backedUp(t, "")
	ended := make(chan error, 1)
	go func() {
		ended <- k.Backup(t.Context(), api.BackupRequest{}, nil, func(*api.BackupSnapshot) error {
			turns.Lock()
			k.Enlarged()
			return nil
		})
	}()
	select {
	case err := <-ended:
		if !errors.Is(err, errEnlarged) {
			t.Errorf("the backup ended with: %v", err)
		}
	case <-time.After(30 * time.Second):
		t.Error("the reader waits for its turn at the VM")
	}
	if k.now.Load() == nil {
		t.Error("the next backup may begin before this one is taken out of QEMU")
	}
	turns.Unlock()
	wait()
	if k.now.Load() != nil {
		t.Error("the next backup cannot begin")
	}
}

// TestBackupOutcome: only a backup whose reader says so was complete, which is what the audit log
// tells.
func TestBackupOutcome(t *testing.T) {
	for _, c := range []struct {
		what string
		ends func(k *Backups, b *backup, left context.CancelFunc)
		want string // part of the error; empty: none
	}{
		{"all images have their names", func(k *Backups, _ *backup, _ context.CancelFunc) {
			_ = k.Progress("1", api.BackupProgress{Phase: api.BackupComplete})
		}, ""},
		{"the target is full", func(k *Backups, _ *backup, _ context.CancelFunc) {
			_ = k.Progress("1", api.BackupProgress{Phase: api.BackupFailed, Error: "No space left on device"})
		}, "No space left"},
		{"Ctrl-C", func(_ *Backups, _ *backup, left context.CancelFunc) { left() }, "interrupted"},
		{"the VM ends", func(_ *Backups, b *backup, _ context.CancelFunc) { b.cancel(errQEMUEnded) }, "QEMU on this host has ended"},
	} {
		ctx, left := context.WithCancel(t.Context())
		k, b := new(Backups), &backup{ID: "1"}
		b.ctx, b.cancel = context.WithCancelCause(ctx)
		k.now.Store(b)
		c.ends(k, b, left)
		err := b.await(ctx)
		// The next command must not be refused for a backup that has ended.
		if phase := k.Status().Phase; c.want == "" && phase != api.BackupComplete {
			t.Errorf("%s: the status has the phase %q", c.what, phase)
		}
		if c.want == "" && err != nil || c.want != "" && (err == nil || !strings.Contains(err.Error(), c.want)) {
			t.Errorf("%s: %v, want %q", c.what, err, c.want)
		}
		left()
	}
}
