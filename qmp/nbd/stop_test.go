package nbd

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"testing/synctest"
	"time"

	"colod/internal/test/must"
)

// listenIdle returns a socket of this process that never answers.
func listenIdle(t *testing.T) string {
	l, err := net.Listen("unix", filepath.Join(t.TempDir(), "s"))
	must.OK(t, err)
	t.Cleanup(func() { l.Close() })
	return l.Addr().String()
}

func TestStopEndsOnlyItsHandshakes(t *testing.T) {
	sock := listenIdle(t)
	for pid, want := range map[int]error{os.Getpid(): net.ErrClosed, os.Getpid() + 1: nil} {
		conn, err := Connect(t.Context(), sock, func(conn net.Conn, _ bool) error {
			EndHandshakes(pid)()
			_, err := conn.Write([]byte{0})
			return err
		})
		if !errors.Is(err, want) {
			t.Errorf("the handshake ends with %v, want %v", err, want)
		}
		if err == nil {
			conn.Close()
		}
	}
}

func TestNoHandshakeDuringAStop(t *testing.T) {
	sock := listenIdle(t)
	synctest.Test(t, func(t *testing.T) {
		shake := func(net.Conn, bool) error { return nil }
		stopped := EndHandshakes(os.Getpid())
		if _, err := Connect(t.Context(), sock, shake); !errors.Is(err, errStopping) {
			t.Errorf("during a stop that hangs: %v", err)
		}
		time.AfterFunc(mostStopWait/2, stopped)
		defer time.Sleep(mostStopWait) // the stop must end even if the test fails
		conn, err := Connect(t.Context(), sock, shake)
		must.OK(t, err)
		conn.Close()
	})
}
