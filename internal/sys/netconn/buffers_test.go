package netconn

import (
	"net"
	"path/filepath"
	"testing"

	"golang.org/x/sys/unix"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestWiden: more of a stream is under way on a unix socket, whichever end writes it.
func TestWiden(t *testing.T) {
	need.Root(t)
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	must.OK(t, err)
	defer l.Close()
	var ends [2]net.Conn
	if ends[0], err = net.Dial("unix", l.Addr().String()); err != nil {
		t.Fatal(err)
	}
	defer ends[0].Close()
	if ends[1], err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	defer ends[1].Close()
	room := func(c net.Conn) (n int) {
		rc, err := c.(*net.UnixConn).SyscallConn()
		must.OK(t, err)
		must.OK(t, rc.Control(func(fd uintptr) { n, err = unix.GetsockoptInt(int(fd), unix.SOL_SOCKET, unix.SO_SNDBUF) }))
		return n
	}
	before := room(ends[0])
	must.OK(t, WidenPeer(ends[1], 0))
	if now := room(ends[0]); now <= before || room(ends[1]) != before {
		t.Errorf("the writer has %d bytes after %d, the other end %d", now, before, room(ends[1]))
	}
	Widen(ends[1])
	if now := room(ends[1]); now <= before {
		t.Errorf("%d bytes after %d", now, before)
	}
}
