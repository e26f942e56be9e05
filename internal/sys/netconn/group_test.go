package netconn

import (
	"errors"
	"io"
	"net"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"colod/internal/test/must"
)

// joined returns a connection of a group's listener, and its other end.
func joined(t *testing.T, l net.Listener) (in, out net.Conn) {
	t.Helper()
	out, err := net.Dial("unix", l.Addr().String())
	must.OK(t, err)
	t.Cleanup(func() { out.Close() })
	if in, err = l.Accept(); err != nil {
		t.Fatal(err)
	}
	return in, out
}

func closed(c net.Conn) bool {
	_ = c.SetReadDeadline(time.Now().Add(30 * time.Second))
	_, err := c.Read(make([]byte, 1))
	return err != nil && !errors.Is(err, os.ErrDeadlineExceeded)
}

func TestGroupCut(t *testing.T) {
	ended := make(chan error, 2)
	g := NewGroup()
	g.OnEnd = func(err error) { ended <- err }
	path := filepath.Join(t.TempDir(), "s")
	stale, err := net.ListenUnix("unix", &net.UnixAddr{Name: path})
	must.OK(t, err)
	stale.SetUnlinkOnClose(false)
	stale.Close()
	l, err := g.Listen(path)
	must.OK(t, err)
	if st, err := os.Stat(path); err != nil || st.Mode().Perm() != 0o600 {
		t.Errorf("%v, %v", st.Mode(), err)
	}
	read := make(chan error, 1)
	mine, other := joined(t, l)
	g.Start(func() { <-g.Context().Done() })
	if !g.Own(mine) || !g.Go(func() { _, err := mine.Read(make([]byte, 1)); read <- err }) || g.Conns() != 1 || g.Err() != nil {
		t.Fatal("it has ended at once")
	}
	late, far := joined(t, l)
	g.Cut()
	g.Cut()
	if err := <-read; err == nil {
		t.Error("a connection is read after the end")
	}
	if !closed(other) || g.Conns() != 0 {
		t.Error("a connection is open after the end")
	}
	if g.Own(late) || !closed(far) {
		t.Error("a connection that came too late is open")
	}
	if g.Go(func() { t.Error("it was run") }) {
		t.Error("work was taken after the end")
	}
	if _, err := net.Dial("unix", path); err == nil {
		t.Error("it still listens")
	}
	g.End(io.EOF)
	if err := <-ended; !errors.Is(err, ErrCut) || g.Err() != err || len(ended) > 0 {
		t.Errorf("ended with %v, %v", err, g.Err())
	}
}

// TestGroupEndsByItself: a group whose goroutines have all returned has ended in order.
func TestGroupEndsByItself(t *testing.T) {
	g := NewGroup()
	g.Start(func() { g.Go(func() {}) })
	<-g.Done()
	if g.Err() != io.EOF {
		t.Error(g.Err())
	}
}

func TestGroupListenRefuses(t *testing.T) {
	file := filepath.Join(t.TempDir(), "f")
	must.OK(t, os.WriteFile(file, nil, 0o600))
	if _, err := NewGroup().Listen(file); err == nil || !strings.Contains(err.Error(), "is not a socket") {
		t.Error(err)
	}
}
