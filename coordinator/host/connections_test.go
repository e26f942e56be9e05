package host

import (
	"encoding/json"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/rs/zerolog"

	"colod/internal/sys/procstat"
	"colod/internal/test/must"
	"colod/qmp"
)

// registerSelf makes this process the QEMU that is registered in dir, started at the given ticks.
func registerSelf(t *testing.T, dir string, shift uint64) {
	t.Helper()
	boot, err := procstat.Boot()
	must.OK(t, err)
	self, err := procstat.Process(os.Getpid())
	must.OK(t, err)
	b, err := json.Marshal(map[string]any{"format": 1, "pid": os.Getpid(), "start_ticks": self.Start + shift, "boot_id": boot})
	must.OK(t, err)
	must.OK(t, os.WriteFile(filepath.Join(dir, qmp.FileRegistry), b, 0o600))
}

// TestSavedConnections: they are there for a later process while the same QEMU runs, and not for
// another one.
func TestSavedConnections(t *testing.T) {
	dir := t.TempDir()
	registerSelf(t, dir, 0)
	c := &connections{dir: dir, log: zerolog.Nop()}
	want := "a table\nof several\x00lines"
	c.save([]byte("an older one"))
	c.save([]byte(want))
	deadline := time.Now().Add(30 * time.Second)
	for {
		got, err := (&connections{dir: dir, log: zerolog.Nop()}).load()
		must.OK(t, err)
		if string(got) == want {
			break
		}
		if time.Now().After(deadline) {
			t.Fatalf("got %q, want %q", got, want)
		}
		time.Sleep(time.Millisecond)
	}
	registerSelf(t, dir, 1) // another process with the same number
	if got, err := c.load(); got != nil || err != nil {
		t.Errorf("connections of an earlier VM are given to a new one: %q, %v", got, err)
	}
	if _, err := os.Stat(filepath.Join(dir, fileConnections)); err == nil {
		t.Error("what belongs to an earlier VM is kept")
	}
	registerSelf(t, dir, 0)
	must.OK(t, c.put([]byte(want)))
	must.OK(t, c.put(nil))
	if got, err := c.load(); got != nil || err != nil {
		t.Errorf("after the last connection has ended: %q, %v", got, err)
	}
}
