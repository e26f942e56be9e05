package netconn

import (
	"errors"
	"io"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
)

// TestServePrivate: only this user reaches the socket, and nothing is left of it.
func TestServePrivate(t *testing.T) {
	sock, stop, err := ServePrivate("colod-test-", func(c net.Conn) { _, _ = io.WriteString(c, "served") })
	must.OK(t, err)
	dir := filepath.Dir(sock)
	if st, err := os.Stat(dir); err != nil || st.Mode().Perm() != 0o700 {
		t.Errorf("%v, %v", st, err)
	}
	conn, err := net.Dial("unix", sock)
	must.OK(t, err)
	if b, err := io.ReadAll(conn); string(b) != "served" || err != nil {
		t.Errorf("%q, %v", b, err)
	}
	conn.Close()
	stop()
	if _, err := os.Stat(dir); !errors.Is(err, fs.ErrNotExist) {
		t.Errorf("%s is left: %v", dir, err)
	}
}
