package nbd

import (
	"bytes"
	"encoding/binary"
	"errors"
	"io"
	"net"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// server offers an image of 40 MiB, with content in two places, by QEMU's own server.
func server(t *testing.T, args ...string) (sock string) {
	t.Helper()
	need.Programs(t, "qemu-nbd")
	dir := t.TempDir()
	img := filepath.Join(dir, "image")
	f, err := os.Create(img)
	must.OK(t, err)
	defer f.Close()
	must.OK(t, errors.Join(f.Truncate(40<<20), writeAt(f, 1, 0), writeAt(f, 2, 8<<20)))
	sock = filepath.Join(dir, "sock")
	cmd := exec.Command("qemu-nbd", append(args, "-f", "raw", "-k", sock, "-x", "one", "-t", img)...)
	must.OK(t, cmd.Start())
	t.Cleanup(func() { _ = cmd.Process.Kill(); _ = cmd.Wait() })
	for end := time.Now().Add(time.Minute); ; time.Sleep(10 * time.Millisecond) {
		if c, err := net.Dial("unix", sock); err == nil {
			c.Close()
			return sock
		} else if time.Now().After(end) {
			t.Fatal(err)
		}
	}
}

func writeAt(f *os.File, v byte, off int64) error {
	_, err := f.WriteAt(bytes.Repeat([]byte{v}, 1<<20), off)
	return err
}

func TestClient(t *testing.T) {
	sock := server(t)
	if _, err := Dial(t.Context(), sock, "two"); err == nil {
		t.Error("an export that is not there was opened")
	}
	c, err := Dial(t.Context(), sock, "one")
	must.OK(t, err)
	defer c.Close()
	if c.Size() != 40<<20 {
		t.Errorf("size %d", c.Size())
	}
	p := make([]byte, 10<<20)
	for i := range p {
		p[i] = 9
	}
	want := make([]byte, 10<<20)
	copy(want, bytes.Repeat([]byte{1}, 1<<20))
	copy(want[8<<20:], bytes.Repeat([]byte{2}, 1<<20))
	if hole, err := c.Read(p, 0); hole || err != nil || !bytes.Equal(p, want) {
		t.Errorf("content: hole %v, %v", hole, err)
	}
	if hole, err := c.Read(p, 10<<20); !hole || err != nil {
		t.Errorf("hole %v, %v", hole, err)
	}
	var data []Range
	if err := c.Data(func(r Range) { data = append(data, r) }); err != nil || !slices.Equal(data, []Range{{0, 1 << 20}, {8 << 20, 1 << 20}}) {
		t.Errorf("data in %v, %v", data, err)
	}
	must.OK(t, c.Zero(Range{512, 1<<20 - 512}))
	clear(want[512 : 1<<20])
	if _, err := c.Read(p, 0); err != nil || !bytes.Equal(p, want) {
		t.Errorf("after zeros were written: %v", err)
	}
	// Many at a time, one of them beyond the end: the others are written.
	many := []Range{{50 << 20, 512}}
	for i := range int64(200) {
		many = append(many, Range{8<<20 + 4096*i, 512})
	}
	var no *Error
	if err := c.Zero(many...); !errors.As(err, &no) {
		t.Errorf("beyond the end: %v", err)
	}
	if _, err := c.Read(p[:1<<20], 8<<20); err != nil || p[199*4096] != 0 || p[199*4096+512] != 2 || p[200*4096] != 2 {
		t.Errorf("after many: %v", err)
	}
	// What is refused does not end the connection.
	var refused *Error
	if _, err := c.Read(p, 35<<20); !errors.As(err, &refused) {
		t.Errorf("beyond the end: %v", err)
	}
	if _, err := c.Read(p, 0); err != nil {
		t.Error(err)
	}
	ro, err := Dial(t.Context(), server(t, "-r"), "one")
	must.OK(t, err)
	defer ro.Close()
	if err := ro.Zero(Range{0, 512}); !errors.As(err, &refused) || refused.Text == "" {
		t.Errorf("write to what is read-only: %v", err)
	}
}

// TestBadAnswers: a server that answers nonsense is an error, never a wrong content.
func TestBadAnswers(t *testing.T) {
	chunk := func(flags, kind uint16, handle uint64, data ...byte) []byte {
		b := binary.BigEndian.AppendUint32(nil, magicChunk)
		b = binary.BigEndian.AppendUint16(b, flags)
		b = binary.BigEndian.AppendUint16(b, kind)
		b = binary.BigEndian.AppendUint64(b, handle)
		return append(binary.BigEndian.AppendUint32(b, uint32(len(data))), data...)
	}
	at := func(off uint64, more ...byte) []byte { return append(binary.BigEndian.AppendUint64(nil, off), more...) }
	for name, answer := range map[string][]byte{
		"nothing":          nil,
		"noise":            bytes.Repeat([]byte{7}, 64),
		"another request":  chunk(chunkDone, chunkData, 9, at(4096, make([]byte, 512)...)...),
		"half":             chunk(chunkDone, chunkData, 1, at(4096, make([]byte, 100)...)...),
		"another place":    chunk(chunkDone, chunkData, 1, at(0, make([]byte, 512)...)...),
		"too much":         chunk(chunkDone, chunkHole, 1, at(4096, 255, 0, 0, 0)...),
		"only its end":     chunk(chunkDone, chunkNone, 1),
		"an unknown kind":  chunk(chunkDone, 77, 1, 1, 2, 3),
		"a short error":    chunk(chunkDone, chunkFailed|1, 1, 1, 2, 3),
		"breaks off":       chunk(chunkDone, chunkData, 1, at(4096, make([]byte, 512)...)...)[:300],
		"an endless error": binary.BigEndian.AppendUint32(chunk(chunkDone, chunkFailed|1, 1)[:16], 1<<31),
	} {
		a, b := net.Pipe()
		go func() {
			_, _ = io.ReadFull(b, make([]byte, 28))
			_, _ = b.Write(answer)
			b.Close()
		}()
		c := &Client{conn: a, size: 1 << 20}
		hole, err := c.Read(make([]byte, 512), 4096)
		var refused *Error
		if err == nil || hole || errors.As(err, &refused) {
			t.Errorf("%s: hole %v, %v", name, hole, err)
		}
		a.Close()
	}
}
