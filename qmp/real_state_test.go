package qmp

import (
	"bytes"
	"context"
	"errors"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// counts is the code of a PC boot sector that counts in the word at 0x6000.
var counts = []byte{
	0x31, 0xc0, // xor ax,ax
	0x8e, 0xd8, // mov ds,ax
	0x66, 0xff, 0x06, 0x00, 0x60, // next: inc dword [0x6000]
	0xb9, 0xff, 0x7f, // mov cx,0x7fff
	0xe2, 0xfe, // wait: loop wait
	0xeb, 0xf4, // jmp next
}

// counted is how far the VM has counted.
func (v *QEMU) counted(t *testing.T) uint64 {
	t.Helper()
	var out string
	must.OK(t, v.mon.Run(testContext(t, 20*time.Second), "human-monitor-command", map[string]string{"command-line": "xp /1wx 0x6000"}, &out))
	_, word, _ := strings.Cut(strings.TrimSpace(out), "0x")
	n, err := strconv.ParseUint(word, 16, 64)
	if err != nil {
		t.Fatalf("%q: %v", out, err)
	}
	return n
}

// TestRealState: a VM resumes from its saved state in another QEMU, and the VM that was saved keeps
// running as well: after any end of the saving, also that of colod.
func TestRealState(t *testing.T) {
	ctx := testContext(t, 3*time.Minute)
	cfg := bootConfig(t, "saved", counts)
	v := launch(t, cfg, false)
	for v.counted(t) < 100 {
		time.Sleep(10 * time.Millisecond)
	}
	var state bytes.Buffer
	var at uint64
	runs := func(v *QEMU) {
		t.Helper()
		if st, err := v.QueryStatus(ctx); err != nil || !st.Running {
			t.Fatalf("the guest is %+v, %v", st, err)
		}
	}
	paused, err := v.SaveState(ctx, &state, func(context.Context) error {
		at = v.counted(t)
		return nil
	})
	if err != nil || paused <= 0 || paused > time.Minute {
		t.Fatalf("paused for %v: %v", paused, err)
	}
	runs(v)

	failed := errors.New("no room")
	if _, err := v.SaveState(ctx, full{failed}, func(context.Context) error { return nil }); !errors.Is(err, failed) {
		t.Errorf("without room: %v", err)
	}
	runs(v)
	if _, err := v.SaveState(ctx, new(bytes.Buffer), func(context.Context) error { return failed }); !errors.Is(err, failed) {
		t.Errorf("with an error at the end: %v", err)
	}
	runs(v)
	_, err = v.SaveState(ctx, new(bytes.Buffer), func(ctx context.Context) error {
		if st, err := v.QueryStatus(ctx); err != nil || st.Running {
			t.Errorf("the guest is %+v, %v", st, err)
		}
		return v.Close() // colod ends
	})
	if err == nil {
		t.Error("saved without a monitor")
	}
	next, err := Adopt(ctx, cfg.RunDir)
	must.OK(t, err)
	defer next.Close()
	runs(next)

	cfg = bootConfig(t, "loaded", panics) // its disk does not matter: it does not boot
	cfg.Loads = true
	loaded := launch(t, cfg, false)
	must.OK(t, loaded.LoadState(ctx, bytes.NewReader(state.Bytes())))
	runs(loaded)
	if n := loaded.counted(t); n < at || n > at+1<<20 {
		t.Errorf("it has counted to %d, and was saved at %d", n, at)
	}
	// QEMU reports a running VM before the thread of its virtual CPU has had a processor.
	must.Come(t, "a count above the saved one", func() bool { return loaded.counted(t) > at })

	cfg.RunDir += "2"
	broken := launch(t, cfg, false)
	if err := broken.LoadState(ctx, bytes.NewReader(state.Bytes()[:state.Len()/2])); !errors.Is(err, ErrQEMUDied) || !strings.Contains(err.Error(), "load of migration failed") {
		t.Errorf("half a state: %v", err)
	}
}

// TestDamagedState: QEMU ends when it cannot load a state, and its monitor closes first. The reason
// is what QEMU has said.
func TestDamagedState(t *testing.T) {
	v := scripted(t, `
		> migrate-set-capabilities
		<
		> getfd
		<
		> migrate-set-parameters
		<
		> migrate-incoming
		close
		`)
	v.reg.Log = filepath.Join(t.TempDir(), "log")
	must.OK(t, os.WriteFile(v.reg.Log, []byte("load of migration failed: Invalid argument\n"), 0o600))
	time.AfterFunc(100*time.Millisecond, func() { v.proc.kill() })
	err := v.LoadState(testContext(t, 10*time.Second), strings.NewReader("x"))
	if !errors.Is(err, ErrQEMUDied) || !strings.Contains(err.Error(), "Invalid argument") {
		t.Error(err)
	}
}

// full is a file on a full disk.
type full struct{ error }

func (f full) Write([]byte) (int, error) { return 0, f.error }
