package host

import (
	"context"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"colod/internal/sys/procstat"
	"colod/internal/test/must"
	"colod/qmp/agent/agenttest"
	"colod/qmp/qmptest"
)

// lastWord ends the wait for a QEMU once its shutdown was reported: the QEMU is this process, and
// does not end.
type lastWord struct {
	text   string
	cancel func()
}

func (w *lastWord) Write(b []byte) (int, error) {
	w.text += string(b)
	w.cancel()
	return len(b), nil
}

// TestShutDownVMs: a VM that has lost its colod has its power button pressed, and is resumed
// first if it was paused. What an earlier QEMU has left behind is ignored.
func TestShutDownVMs(t *testing.T) {
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	var mu sync.Mutex
	var asked []string
	var agentAsked atomic.Bool
	port := agenttest.Serve(t, (&agenttest.Windows{Off: func() { agentAsked.Store(true) }}).Answer)
	sock := qmptest.Serve(t, qmptest.Greeting, func(c *qmptest.Conn, cmd qmptest.Command) {
		mu.Lock()
		asked = append(asked, cmd.Name)
		mu.Unlock()
		answer := ""
		switch cmd.Name {
		case "query-status":
			answer = `{"status": "paused", "running": false}`
		case "query-cpus-fast":
			answer = "[]"
		case "query-chardev":
			answer = fmt.Sprintf(`[{"label": "agent", "filename": "disconnected:unix:%s,server=on"}]`, port)
		}
		_ = c.Return(cmd, answer)
	})
	run := t.TempDir()
	boot, err := procstat.Boot()
	must.OK(t, err)
	self, err := procstat.Process(os.Getpid())
	must.OK(t, err)
	for name, registry := range map[string]string{
		"guest1": fmt.Sprintf(`{"format": 1, "name": "guest1", "pid": %d, "start_ticks": %d, "boot_id": %q, "qmp": %q}`, os.Getpid(), self.Start, boot, sock),
		"guest2": `{"format": 1, "name": "guest2", "pid": 1, "start_ticks": 1, "boot_id": "another"}`,
	} {
		dir := filepath.Join(run, "vm", name)
		must.OK(t, errors.Join(os.MkdirAll(dir, 0o700), os.WriteFile(filepath.Join(dir, "vm.json"), []byte(registry), 0o600)))
	}
	said := &lastWord{cancel: cancel}
	err = ShutDownVMs(ctx, run, said)
	if !errors.Is(err, context.Canceled) || !strings.Contains(err.Error(), "guest1") || strings.Contains(err.Error(), "guest2") {
		t.Errorf("the guest that still runs is not named alone: %v", err)
	}
	mu.Lock()
	defer mu.Unlock()
	if i := slices.Index(asked, "cont"); i < 0 || !slices.Contains(asked[i:], "system_powerdown") || !strings.HasPrefix(said.text, "guest1: ") {
		t.Errorf("asked for %q, said %q", asked, said.text)
	}
	if !agentAsked.Load() {
		t.Error("the agent of a guest with Windows was not asked")
	}
	if err := ShutDownVMs(t.Context(), filepath.Join(run, "none"), said); err != nil {
		t.Errorf("without a directory: %v", err)
	}
}
