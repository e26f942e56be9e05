package conntest

import (
	"context"
	"net"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"colod/internal/test/must"
)

// ServeUnix listens on a new unix socket until the end of the test, and returns its path. It serves
// one client at a time.
func ServeUnix(t testing.TB, name string, serve func(net.Conn)) string {
	t.Helper()
	dir, err := os.MkdirTemp("", name+"-") // that of t.TempDir can be too long for a socket
	must.OK(t, err)
	l, err := net.Listen("unix", filepath.Join(dir, name+".sock"))
	must.OK(t, err)
	ctx, end := context.WithCancel(context.Background())
	var wg sync.WaitGroup
	wg.Go(func() {
		for c, err := l.Accept(); err == nil; c, err = l.Accept() {
			stop := context.AfterFunc(ctx, func() { c.Close() })
			serve(c)
			stop()
			c.Close()
		}
	})
	t.Cleanup(func() {
		l.Close()
		end()
		wg.Wait()
		os.RemoveAll(dir)
	})
	return l.Addr().String()
}
