package driver

import (
	"context"
	"os"
	"path/filepath"
	"syscall"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/driver/storage"
	"colod/coordinator/host/platform"
	"colod/internal/test/must"
	"colod/qmp"
	"colod/qmp/qmptest"
)

// promptQEMU is a secondary whose monitor answers at once.
type promptQEMU struct {
	platform.QEMU
	monitor *qmp.Monitor
}

func (qemu promptQEMU) Monitor() *qmp.Monitor { return qemu.monitor }

func (promptQEMU) LostHeartbeat(ctx context.Context) (time.Time, error) { return time.Now(), ctx.Err() }

// TestSlowOverlaysAreNoSilentQEMU: saving the overlays may take longer than QEMU has for an answer.
func TestSlowOverlaysAreNoSilentQEMU(t *testing.T) {
	t.Parallel()
	q, err := qmp.Dial(t.Context(), qmptest.Serve(t, qmptest.Greeting, func(c *qmptest.Conn, cmd qmptest.Command) {
		c.Return(cmd, map[string]string{"query-named-block-nodes": `[{"node-name": "colod-active0"}]`, "human-monitor-command": `""`}[cmd.Name])
	}), nil)
	must.OK(t, err)
	defer q.Close()
	d, qemu := &Driver{}, promptQEMU{monitor: q}
	d.qemu.Store(&qemuHandle{QEMU: qemu, run: &platform.Running{QEMU: qemu}})
	image := config.Disk{Path: filepath.Join(t.TempDir(), "image"), Format: "raw", Size: 1 << 20, Kind: "replicated"}
	d.disks.Disks = storage.New(storage.Options{VMConfig: &config.Pair{Name: "g", Disks: []config.Disk{image}}, StateDir: t.TempDir(), Log: zerolog.Nop(), Ctx: t.Context()})
	dir := d.disks.Layout().Dir
	must.OK(t, os.MkdirAll(dir, 0o700))
	must.OK(t, os.WriteFile(filepath.Join(dir, "disk0-hidden.qcow2"), nil, 0o600))
	// a FIFO cannot be opened before it has a writer
	slow := filepath.Join(dir, "disk0-active.qcow2")
	must.OK(t, syscall.Mkfifo(slow, 0o600))
	time.AfterFunc(freeTimeout+time.Second, func() {
		if f, err := os.OpenFile(slow, os.O_RDWR, 0); err == nil {
			f.Close()
		}
	})
	must.OK(t, d.freeQEMU(nil, true, func() {}))
}
