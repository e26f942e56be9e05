package coordinator

import (
	"errors"
	"net"
	"os"
	"path/filepath"
	"testing"
	"time"

	"colod/internal/test/must"
)

// TestNotifyNobodyReads: a service manager that does not read its socket, such as a frozen one,
// does not hold colod up.
func TestNotifyNobodyReads(t *testing.T) {
	path := filepath.Join(t.TempDir(), "notify")
	manager, err := net.ListenUnixgram("unixgram", &net.UnixAddr{Name: path, Net: "unixgram"})
	must.OK(t, err)
	defer manager.Close()
	t.Setenv("NOTIFY_SOCKET", path)
	told := 0
	for ; err == nil; told++ {
		if told > 100_000 {
			t.Fatal("the socket takes everything")
		}
		err = sdNotify("STATUS=pair g is protected")
	}
	if !errors.Is(err, os.ErrDeadlineExceeded) {
		t.Fatalf("with a full socket: %v", err)
	}
	// Once it reads again it is told again.
	buf := make([]byte, 100)
	for range told - 1 {
		if _, err := manager.Read(buf); err != nil {
			t.Fatal(err)
		}
	}
	must.OK(t, sdNotify("READY=1"))
	must.OK(t, manager.SetReadDeadline(time.Now().Add(patience)))
	if n, err := manager.Read(buf); err != nil || string(buf[:n]) != "READY=1" {
		t.Errorf("told %q, %v", buf[:n], err)
	}
}
