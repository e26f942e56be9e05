package machine

import (
	"bytes"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/internal/util/atomicfile"
	"colod/qmp"
)

// TestPrepareFirmware: a VM gets empty variables once and keeps them; a secondary gets a file of
// the primary's size.
func TestPrepareFirmware(t *testing.T) {
	empty, err := qmp.FindFirmware(0)
	need.That(t, err == nil, "UEFI firmware: sudo make setup installs it")
	state := t.TempDir()
	p := &config.Pair{Name: "web1", VM: config.VM{Firmware: "uefi"}}
	file := Variables(p, state)
	prepare := func() []byte {
		t.Helper()
		c, err := Prepare(p, "/run/x", state, qmp.TCG)
		must.OK(t, err)
		if c.Firmware.Variables != file || c.Firmware.Code != empty.Code {
			t.Errorf("%+v", c.Firmware)
		}
		data, err := os.ReadFile(file)
		must.OK(t, err)
		return data
	}
	want, err := os.ReadFile(empty.Variables)
	must.OK(t, err)
	if got := prepare(); !bytes.Equal(got, want) {
		t.Errorf("a new guest has %d bytes of variables, want the empty ones of %d", len(got), len(want))
	}
	used := bytes.Repeat([]byte{7}, len(want))
	must.OK(t, os.WriteFile(file, used, 0o600))
	if got := prepare(); !bytes.Equal(got, used) {
		t.Error("the guest's variables are lost at the next start")
	}
	must.OK(t, os.WriteFile(file, used[:4096], 0o600))
	if p.VM.Variables = int64(len(want)); len(prepare()) != len(want) {
		t.Error("the secondary's variables have another size than the primary's")
	}
	if c, err := Prepare(&config.Pair{Name: "bios"}, "/run/x", state, qmp.TCG); err != nil || c.Firmware != nil {
		t.Errorf("a guest that boots by BIOS has %+v, %v", c.Firmware, err)
	}
	p.VM.NVRAM = filepath.Join(state, "vars.fd")
	if got := Variables(p, state); got != p.VM.NVRAM {
		t.Errorf("the variables are in %s", got)
	}
}

// TestSyncVariables: each change is synced, also the last one of a QEMU. The same content costs no
// sync.
func TestSyncVariables(t *testing.T) {
	path := filepath.Join(t.TempDir(), "vars.fd")
	tick, quit, done := make(chan time.Time), make(chan struct{}), make(chan struct{})
	var synced []string
	go func() {
		defer close(done)
		syncChanges(path, tick, quit, func(...string) error {
			data, err := os.ReadFile(path)
			synced = append(synced, string(data))
			return err
		})
	}()
	for _, content := range []string{"one", "one", "two"} {
		must.OK(t, atomicfile.ReplaceQuick(path, []byte(content)))
		for range 3 { // the last tick is taken after a look that finds nothing new
			tick <- time.Time{}
		}
	}
	must.OK(t, atomicfile.ReplaceQuick(path, []byte("last")))
	close(quit)
	<-done
	if want := []string{"one", "two", "last"}; !slices.Equal(synced, want) {
		t.Errorf("synced %q, want %q", synced, want)
	}
}
