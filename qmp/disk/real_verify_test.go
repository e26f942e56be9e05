package disk

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"colod/internal/test/must"
	"colod/qmp/nbd"
)

// verify is how the two hosts verify their images.
func (x *protection) verify() Verify {
	c := x.compare()
	c.Conn.Close()
	return Verify{
		Dial:   func(context.Context) (io.ReadWriteCloser, error) { return x.compare().Conn, nil },
		Secret: c.Secret, Server: c.Server, AwaitWrites: x.streamP.AwaitWrites,
		Do: func(ctx context.Context, f func(context.Context, QMP) error) error { return f(ctx, x.p.qemu.Monitor()) },
	}
}

// damage changes one byte of what a VM has written with a pattern, behind QEMU's back.
func (h *host) damage(disk int, pattern byte) {
	h.t.Helper()
	path := h.layout.Disks[disk].Path
	b, err := os.ReadFile(path)
	must.OK(h.t, err)
	at := bytes.Index(b, bytes.Repeat([]byte{pattern}, 4096))
	if at < 0 {
		h.t.Fatalf("%s does not hold pattern %d", path, pattern)
	}
	f, err := os.OpenFile(path, os.O_WRONLY, 0)
	must.OK(h.t, err)
	defer f.Close()
	if _, err := f.WriteAt([]byte{pattern ^ 1}, int64(at)+100); err != nil {
		h.t.Fatal(err)
	}
}

// TestRealVerify: of two images that take every write, a verification finds what somebody has
// changed in one of them, and nothing else, however much the VM writes meanwhile. A backup goes on
// beside it.
func TestRealVerify(t *testing.T) {
	a, b := newHost(t, "a", QCOW2, Raw), newHost(t, "b", QCOW2, Raw)
	a.makeImages()
	a.launch(false)
	a.write(0, 1, "0", "24M")
	a.write(1, 2, "8M", "24M")
	a.write(0, 31, "40M", "64k")
	a.write(1, 32, "50M", "64k")
	x := protect(t, a, b)
	x.checkpoint()
	// Four verifications run beside the writer. Each may look at a disk's busy blocks 20 times,
	// with 19 s of pauses, and every command of a look waits for a write.
	ctx := testContext(t, 8*time.Minute)

	stop, written := make(chan struct{}), make(chan int)
	go func() {
		for n := 0; ; n++ {
			select {
			case <-stop:
				written <- n
				return
			default:
			}
			a.write(0, byte(100+n%100), fmt.Sprintf("%dk", 64*(n*37%300)+4), "4k")
			a.write(1, byte(100+n%100), "9M", "2M") // the same place all the time
			if n%20 == 19 {
				x.checkpoint()
			}
		}
	}()
	end := sync.OnceFunc(func() { close(stop); t.Logf("the guest wrote %d times", <-written) })
	defer end()
	told := 0
	v := x.verify()
	v.Progress = func(Progress) { told++ }
	for range 3 {
		done, err := a.layout.Verify(ctx, v)
		if err != nil || done.Bytes != 0 || done.Differs != nil || done.Compared != 2*testSize || done.Unread != 0 {
			t.Errorf("equal images: %+v, %v", done, err)
		}
	}
	if told == 0 {
		t.Error("no progress was told")
	}

	b.damage(0, 31)
	b.damage(1, 32)
	want := []Part{{0, nbd.Range{Off: 40 << 20, Len: blockSize}}, {1, nbd.Range{Off: 50 << 20, Len: blockSize}}}
	done, err := a.layout.Verify(ctx, v)
	if err != nil || !slices.Equal(done.Differs, want) || done.Bytes != 2*blockSize {
		t.Errorf("damaged images: %+v, %v, want %v", done, err, want)
	}
	end()

	// One that is broken off takes no longer than a moment, and the next one finds the same.
	v.Rate = 1 << 20
	broken, cancel := context.WithCancel(ctx)
	v.Progress = func(Progress) { cancel() }
	began := time.Now()
	if _, err := a.layout.Verify(broken, v); !errors.Is(err, context.Canceled) && (err == nil || broken.Err() == nil) || time.Since(began) > 20*time.Second {
		t.Errorf("broken off: %v after %v", err, time.Since(began))
	}
	v.Rate, v.Progress = 0, nil
	if done, err := a.layout.Verify(ctx, v); err != nil || !slices.Equal(done.Differs, want) {
		t.Errorf("again: %+v, %v", done, err)
	}
	var left []export
	if err := a.qemu.Monitor().Run(ctx, "query-block-exports", nil, &left); err != nil || len(left) > 0 {
		t.Errorf("left behind: %v, %v", left, err)
	}
	if ns, err := nodes(ctx, a.qemu.Monitor()); err != nil || strings.Contains(fmt.Sprint(ns), writtenBitmap) {
		t.Errorf("a bitmap is left behind: %v, %v", ns, err)
	}
	x.checkpoint()
	x.goOn()
	b.end()
}
