package qmp

import (
	"bytes"
	"encoding/binary"
	"image"
	"image/png"
	"io"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp/relay"
)

// echoKeys is the code of a PC boot sector that sends what is typed on the keyboard to the first
// serial port.
var echoKeys = []byte{
	0xb4, 0x00, // next: mov ah,0
	0xcd, 0x16, // int 0x16 (wait for a key)
	0xba, 0xf8, 0x03, // mov dx,0x3f8
	0xee,       // out dx,al
	0xeb, 0xf6, // jmp next
}

// viewer connects with a VM's screen as VNC viewers do (RFC 6143, 7.1 and 7.3), and waits for a
// picture.
func viewer(t *testing.T, v *QEMU) net.Conn {
	t.Helper()
	c, err := net.Dial("unix", Socket(v.RunDir(), FileScreen))
	must.OK(t, err)
	t.Cleanup(func() { c.Close() })
	must.OK(t, c.SetDeadline(time.Now().Add(time.Minute)))
	read := func(n int) []byte {
		t.Helper()
		b := make([]byte, n)
		if _, err := io.ReadFull(c, b); err != nil {
			t.Fatal(err)
		}
		return b
	}
	send := func(s string) {
		t.Helper()
		if _, err := io.WriteString(c, s); err != nil {
			t.Fatal(err)
		}
	}
	if got := string(read(12)); got != "RFB 003.008\n" {
		t.Fatalf("version %q", got)
	}
	send("RFB 003.008\n")
	if types := read(int(read(1)[0])); string(types) != "\x01" {
		t.Fatalf("security %x, want none", types)
	}
	send("\x01")
	if got := binary.BigEndian.Uint32(read(4)); got != 0 {
		t.Fatalf("refused: %d", got)
	}
	send("\x00") // not shared, which other viewers must not notice
	size := read(24)
	read(int(binary.BigEndian.Uint32(size[20:])))
	if w, h := binary.BigEndian.Uint16(size), binary.BigEndian.Uint16(size[2:]); w < 320 || h < 200 {
		t.Errorf("the screen is %d by %d", w, h)
	}
	send("\x03\x00\x00\x00\x00\x00" + string(size[:4])) // all of it
	if update := read(4); update[0] != 0 || binary.BigEndian.Uint16(update[2:]) == 0 {
		t.Errorf("no picture: %x", update)
	}
	go func() { _, _ = io.Copy(io.Discard, c) }() // until it is closed
	return c
}

// press types a letter.
func press(t *testing.T, c net.Conn, key byte) {
	t.Helper()
	for _, down := range []byte{1, 0} {
		if _, err := c.Write([]byte{4, down, 0, 0, 0, 0, 0, key}); err != nil {
			t.Fatal(err)
		}
	}
}

// typed types a letter as a person does, again if it does not appear: the VM may not have booted
// yet, and QEMU drops keys while it is paused for a checkpoint.
func typed(t *testing.T, v *QEMU, c net.Conn, key byte) {
	t.Helper()
	for range 20 {
		press(t, c, key)
		for end := time.Now().Add(time.Second); time.Now().Before(end); time.Sleep(5 * time.Millisecond) {
			b, err := os.ReadFile(filepath.Join(v.RunDir(), FileConsole))
			must.OK(t, err)
			if bytes.HasSuffix(b, []byte{key}) {
				return
			}
		}
	}
	t.Fatalf("%q does not appear", key)
}

// TestRealScreen: a VM's screen and keyboard can be used by several viewers, while checkpoints are
// taken and after a takeover.
func TestRealScreen(t *testing.T) {
	t.Run("VGA", func(t *testing.T) { testScreen(t, nil) })
	t.Run("of a new VM", func(t *testing.T) {
		qemu, err := FindAbilities(t.Context(), testConfig(t, "p").Binary, TCG)
		must.OK(t, err)
		testScreen(t, []string{"-device", ChooseDisplay("pc", qemu.Machines)})
	})
}

func testScreen(t *testing.T, display []string) {
	ctx := testContext(t, 2*time.Minute)
	config := func(name string) QEMUConfig {
		cfg := bootConfig(t, name, echoKeys)
		cfg.Screen, cfg.Args = true, append(cfg.Args, display...)
		return cfg
	}
	p := launch(t, config("p"), false)
	first, second := viewer(t, p), viewer(t, p)
	typed(t, p, first, 'a')
	typed(t, p, second, 'b')
	size := measureScreen(t, p)

	s := launch(t, config("s"), true)
	x := protect(t, p, s, relay.Options{})
	for _, key := range []byte("cdefg") {
		must.OK(t, p.TriggerCheckpoint(ctx))
		typed(t, p, first, key)
	}
	if _, err := p.Checkpoint(ctx); err != nil {
		t.Fatal(err)
	}
	killNow(t, p)
	x.cut()
	survive(t, s)
	typed(t, s, viewer(t, s), 'h')
	if got := measureScreen(t, s); got != size {
		t.Errorf("the screen had %v pixels, and has %v after the takeover", size, got)
	}
}

// measureScreen returns the size of the VM's screen, which shows whether its display has a mode.
func measureScreen(t *testing.T, v *QEMU) image.Point {
	t.Helper()
	path := filepath.Join(t.TempDir(), "screen.png")
	must.OK(t, v.Picture(testContext(t, time.Minute), path))
	b, err := os.ReadFile(path)
	must.OK(t, err)
	picture, err := png.DecodeConfig(bytes.NewReader(b))
	must.OK(t, err)
	return image.Pt(picture.Width, picture.Height)
}
