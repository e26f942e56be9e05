package qmp

import (
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
	"colod/qmp/relay"
)

// echoSerial is the code of a PC boot sector that sends back what it reads from the first serial
// port.
var echoSerial = []byte{
	0xba, 0xfd, 0x03, // next: mov dx,0x3fd (line status)
	0xec,       // in al,dx
	0xa8, 0x01, // test al,1 (data ready)
	0x74, 0xf8, // jz next
	0xba, 0xf8, 0x03, // mov dx,0x3f8
	0xec,       // in al,dx
	0xee,       // out dx,al
	0xeb, 0xf1, // jmp next
}

// bootConfig is a VM that runs a boot sector.
func bootConfig(t *testing.T, name string, code []byte) QEMUConfig {
	t.Helper()
	cfg := testConfig(t, name)
	path := filepath.Join(filepath.Dir(cfg.RunDir), "floppy.img")
	floppy := make([]byte, 1440<<10)
	copy(floppy, code)
	floppy[510], floppy[511] = 0x55, 0xaa
	must.OK(t, os.WriteFile(path, floppy, 0o600))
	cfg.Args = []string{"-drive", "if=floppy,format=raw,readonly=on,file=" + path}
	return cfg
}

// echoes types on the VM's console, and waits until the VM has sent it back.
func echoes(t *testing.T, v *QEMU, text string) {
	t.Helper()
	f, err := os.OpenFile(filepath.Join(v.RunDir(), FileConsoleIn), os.O_WRONLY|unix.O_NONBLOCK, 0)
	must.OK(t, err)
	defer f.Close()
	if _, err := f.WriteString(text); err != nil {
		t.Fatal(err)
	}
	awaitPrinted(t, v, text)
}

// awaitPrinted waits until the VM has printed text last.
func awaitPrinted(t *testing.T, v *QEMU, text string) {
	t.Helper()
	for end := time.Now().Add(30 * time.Second); ; time.Sleep(5 * time.Millisecond) {
		b, err := os.ReadFile(filepath.Join(v.RunDir(), FileConsole))
		must.OK(t, err)
		if strings.HasSuffix(string(b), text) {
			return
		}
		if time.Now().After(end) {
			t.Fatalf("%q is not printed: %q", text, b)
		}
	}
}

// TestRealConsole: a VM's serial port takes input and prints, also after takeovers, with nobody at
// the secondary's, and with input that comes while checkpoints are taken.
func TestRealConsole(t *testing.T) {
	ctx := testContext(t, 2*time.Minute)
	p := launch(t, bootConfig(t, "p", echoSerial), false)
	echoes(t, p, "first")
	for range 2 {
		s := launch(t, bootConfig(t, "s", echoSerial), true)
		x := protect(t, p, s, relay.Options{})
		for range 5 {
			must.OK(t, p.TriggerCheckpoint(ctx))
			echoes(t, p, strings.Repeat("typed in a checkpoint ", 10)) // more than the port holds
		}
		if _, err := p.Checkpoint(ctx); err != nil {
			t.Fatal(err)
		}
		killNow(t, p)
		x.cut()
		survive(t, s)
		echoes(t, s, "after the takeover")
		p = s
	}
}

// TestRealConsoleOfOlder: the port of an adopted QEMU may only print; it learns to read while it
// runs.
func TestRealConsoleOfOlder(t *testing.T) {
	ctx := testContext(t, time.Minute)
	cfg := bootConfig(t, "p", echoSerial)
	cfg.Reach = []string{ReachEverything} // as it was with that colod
	v := launch(t, cfg, false)
	echoes(t, v, "new")
	must.OK(t, v.mon.Run(ctx, "chardev-change", map[string]any{"id": "console", "backend": map[string]any{
		"type": "file", "data": map[string]any{"out": filepath.Join(v.RunDir(), FileConsole), "append": true},
	}}, nil))
	for _, name := range []string{FileConsoleIn, fileConsoleOut} {
		must.OK(t, os.Remove(filepath.Join(v.RunDir(), name)))
	}
	for range 2 { // the second time nothing is left to do
		must.OK(t, v.OpenConsole(ctx))
		echoes(t, v, "older")
	}
}
