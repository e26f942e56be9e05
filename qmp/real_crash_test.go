package qmp

import (
	"bytes"
	"image/png"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp/relay"
)

// panics is the code of a PC boot sector that tells the device pvpanic that the system has crashed,
// and stops.
var panics = []byte{
	0xba, 0x05, 0x05, // mov dx,0x505
	0xb0, 0x01, // mov al,1
	0xee,             // out dx,al
	0xf4, 0xeb, 0xfd, // stay: hlt; jmp stay
}

// TestRealCrash: QEMU reports a VM that has crashed and lets it run, so that a checkpoint remains
// possible, and a reset.
func TestRealCrash(t *testing.T) {
	ctx := testContext(t, 3*time.Minute)
	config := func(name string) QEMUConfig {
		cfg := bootConfig(t, name, panics)
		cfg.Screen, cfg.Crashes = true, true
		return cfg
	}
	p := launch(t, config("p"), false)
	events := p.Subscribe(0)
	defer events.Close()
	crashed := func(patience <-chan time.Time) bool {
		t.Helper()
		for {
			select {
			case e := <-events.C:
				if e.Name == EventPanicked {
					return true
				}
			case <-patience:
				return false
			case <-ctx.Done():
				t.Fatal("no event tells of the crash")
			}
		}
	}
	reset := func() {
		t.Helper()
		must.OK(t, p.SystemReset(ctx))
		crashed(nil)
	}
	// The first crash may have been before anybody listened. A reset before it could meet the BIOS
	// in a moment that it does not survive.
	if !crashed(time.After(10 * time.Second)) {
		reset()
	}
	if st, err := p.QueryStatus(ctx); err != nil || st.Status != "running" {
		t.Errorf("after the crash: %+v, %v", st, err)
	}
	path := filepath.Join(t.TempDir(), "screen.png")
	for range 2 {
		must.OK(t, p.Picture(ctx, path))
	}
	b, err := os.ReadFile(path)
	must.OK(t, err)
	if picture, err := png.DecodeConfig(bytes.NewReader(b)); err != nil || picture.Width < 320 {
		t.Errorf("picture of %d bytes: %+v, %v", len(b), picture, err)
	}

	s := launch(t, config("s"), true)
	protect(t, p, s, relay.Options{})
	if _, err := p.Checkpoint(ctx); err != nil {
		t.Fatal(err)
	}
	reset()
	if _, err := p.Checkpoint(ctx); err != nil {
		t.Fatal(err)
	}
}
