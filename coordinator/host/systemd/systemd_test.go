package systemd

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
	must.OK(t, manager.SetReadDeadline(time.Now().Add(time.Minute)))
	if n, err := manager.Read(buf); err != nil || string(buf[:n]) != "READY=1" {
		t.Errorf("told %q, %v", buf[:n], err)
	}
}

func TestTimeOfSystemd(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]time.Duration{
		"5min": 5 * time.Minute, "1min 30s": 90 * time.Second, "45s": 45 * time.Second, "1h 500ms": time.Hour + 500*time.Millisecond, "infinity": time.Hour,
	} {
		if got, err := timeSpan(text); err != nil || got != want {
			t.Errorf("%s: %v, %v", text, got, err)
		}
	}
	for state, want := range map[string]bool{"running": false, "degraded": false, "starting": false, "stopping": true, "maintenance": true, "": false, "unknown": false} {
		if hostEndsIn(state) != want {
			t.Errorf("%q: %v", state, !want)
		}
	}
}
