package disk

import (
	"bytes"
	"context"
	"errors"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"syscall"
	"testing"
	"time"

	"colod/internal/sys/netconn"
	"colod/internal/test/must"
)

// delayedConn is the secondary's end of a disk connection. Requests wait while wire is locked.
type delayedConn struct {
	net.Conn
	wire *sync.RWMutex
}

func (c delayedConn) NetConn() net.Conn { return c.Conn }
func (c delayedConn) CloseWrite() error { return netconn.CloseWrite(c.Conn) }

func (c delayedConn) Read(b []byte) (int, error) {
	n, err := c.Conn.Read(b)
	c.wire.RLock()
	defer c.wire.RUnlock()
	return n, err
}

// stopWire keeps the disk requests from the secondary until resume is called.
func (x *protection) stopWire() (resume func()) {
	x.wire.Lock()
	resume = sync.OnceFunc(x.wire.Unlock)
	x.t.Cleanup(resume)
	return resume
}

// TestRealEarlyWrites: a write completes while the other host lacks it, but nothing completes that
// relies on the write.
func TestRealEarlyWrites(t *testing.T) {
	for _, bus := range []Bus{SCSI, IDE, Virtio} {
		t.Run(string(bus), func(t *testing.T) {
			a, b := newHost(t, "a", Raw), newHost(t, "b", Raw)
			a.layout.Bus, b.layout.Bus = bus, bus
			a.makeImages()
			a.launch(false)
			x := protect(t, a, b)
			ctx, pattern := testContext(t, 3*time.Minute), byte(0)
			// writeEarly leaves a write on the wire, and returns what lets it arrive.
			writeEarly := func() (resume func()) {
				pattern++
				a.write(0, pattern, "1M", "512k")
				must.OK(t, x.streamP.AwaitWrites(ctx))
				resume = x.stopWire()
				a.write(0, pattern, "0", "4k")
				return resume
			}
			wantWait := func(name string, resume, do func()) {
				done := make(chan struct{})
				go func() { defer close(done); do() }()
				select {
				case <-done:
					t.Fatalf("%s has not waited for the other host", name)
				case <-time.After(300 * time.Millisecond):
				}
				resume()
				<-done
				image, err := os.ReadFile(b.layout.Disks[0].Path)
				if must.OK(t, err); !bytes.Equal(image[:4096], bytes.Repeat([]byte{pattern}, 4096)) {
					t.Fatalf("after %s, the other image lacks the write", name)
				}
			}
			if bus == Virtio { // the firmware's driver does not turn the write cache on
				pattern++
				a.write(0, pattern, "1M", "512k")
				wantWait("a write without a cache", x.stopWire(), func() { a.write(0, pattern, "0", "4k") })
				return
			}
			wantWait("a flush", writeEarly(), func() { a.io(0, "flush") })
			wantWait("a write with FUA", writeEarly(), func() { a.io(0, "write -f 8M 4k") })
			wantWait("zeros with FUA", writeEarly(), func() { a.io(0, "write -z -f 8M 4k") })
			wantWait("an overlapping write", writeEarly(), func() { a.write(0, pattern, "512", "512") })
			wantWait("a checkpoint", writeEarly(), x.checkpoint)

			v, resume := x.verify(), writeEarly()
			v.AwaitWrites = func(ctx context.Context) error { resume(); return x.streamP.AwaitWrites(ctx) }
			if done, err := a.layout.Verify(ctx, v); err != nil || done.Bytes != 0 {
				t.Errorf("the comparison finds %+v, %v", done, err)
			}

			// A write that never arrives is copied when the VM is protected again.
			resume = writeEarly()
			x.streamP.Cut()
			b.end()
			resume()
			x.goOn()
			x = protect(t, a, b)
			b.reads(0, pattern, "0", "4k")
			wantWait("the end of QEMU", writeEarly(), func() {
				_ = a.qemu.Monitor().Run(ctx, "quit", nil, nil) // QEMU may end before it replies
				for x.streamP.Stats().Conns > 0 && ctx.Err() == nil {
					time.Sleep(time.Millisecond)
				}
			})
		})
	}
}

// TestRealEarlyWriteFails: the stream ends, and the VM's next flush waits for the cut.
func TestRealEarlyWriteFails(t *testing.T) {
	a, b := newHost(t, "a", Raw), newHost(t, "b", Raw)
	a.layout.Bus, b.layout.Bus = SCSI, SCSI
	small := filepath.Join(b.dir, "small")
	smallFS(t, small, "1M")
	b.layout.Disks[0].Path = filepath.Join(small, "disk.raw")
	a.makeImages()
	b.makeImages()
	a.launch(false)
	x := prepareUnchecked(t, a, b)
	x.copyDisks()
	x.streamP.HideBreak(time.Hour)
	x.streamP.ConfirmEarly()
	x.copyVM()
	a.write(0, 1, "0", "960k")
	resume := x.stopWire()
	a.write(0, 2, "8M", "96k")
	resume()
	if err := ended(t, x.streamP); !errors.Is(err, syscall.ENOSPC) {
		t.Errorf("the stream has ended with %v", err)
	}
	flushed := make(chan string, 1)
	go func() { flushed <- a.io(0, "flush") }()
	select {
	case <-flushed:
		t.Fatal("the flush has ended before the cut")
	case <-time.After(300 * time.Millisecond):
	}
	x.cut()
	if out := <-flushed; strings.Contains(out, "fail") {
		t.Errorf("the VM's flush has failed: %s", out)
	}
	x.goOn()
	a.reads(0, 2, "8M", "96k")
}
