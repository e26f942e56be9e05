package coordinator

import (
	"context"
	"errors"
	"io"
	"net"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/coder/websocket"

	"colod/coordinator/api"
	"colod/coordinator/host/platformtest"
)

// TestScreen: either host shows the primary's screen, to programs and in a WebSocket. The screen
// ends with the primary.
func TestScreen(t *testing.T) {
	t.Parallel()
	p := newTestPair(t)
	p.start("a")
	p.await("a", "a guest", func(s api.PairStatus) bool { return s.Role == "speaker" && s.VM != nil })
	ctx, cancel := context.WithTimeout(context.Background(), 2*patience)
	defer cancel()
	if _, err := p.hosts["a"].client.Screen(ctx, "g"); err == nil || !strings.Contains(err.Error(), "set vm.screen to true on all hosts") {
		t.Errorf("a guest without a screen: %v", err)
	}
	p.crash("a")

	p = newTestPair(t)
	p.VMYAML = ", screen: true"
	p.start("a")
	p.start("b")
	p.protected("a", "b")
	open := func(through string) io.ReadWriteCloser {
		t.Helper()
		for {
			c, err := p.hosts[through].client.Screen(ctx, "g")
			if err == nil {
				return c
			}
			if !errors.Is(err, api.ErrNotNow) {
				t.Fatalf("through %s: %v", through, err)
			}
			time.Sleep(5 * time.Millisecond)
		}
	}
	// talk reads the greeting and has something sent back.
	talk := func(c io.ReadWriter) {
		t.Helper()
		printed(t, c, platformtest.ScreenGreeting)
		if _, err := io.WriteString(c, "\x00keys\n"); err != nil {
			t.Fatal(err)
		}
		printed(t, c, "\x00keys\n")
	}
	page := func(through, origin string) (net.Conn, error) {
		t.Helper()
		client := &http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
			var d net.Dialer
			return d.DialContext(ctx, "unix", p.hosts[through].cfg.API.Socket)
		}}}
		ws, _, err := websocket.Dial(ctx, "ws://localhost/v1/pairs/g/screen", &websocket.DialOptions{HTTPClient: client, HTTPHeader: http.Header{"Origin": {origin}}})
		if err != nil {
			return nil, err
		}
		return websocket.NetConn(ctx, ws, websocket.MessageBinary), nil
	}
	// A key press reaches only the primary, and a checkpoint brings it to the secondary.
	const keys = "RFB 003.008\n\x01\x01" + "\x04\x01\x00\x00\x00\x00\x00a"
	viewer := open("b")
	printed(t, viewer, platformtest.ScreenGreeting)
	if _, err := io.WriteString(viewer, keys); err != nil {
		t.Fatal(err)
	}
	printed(t, viewer, keys)
	viewer.Close()
	p.await("a", "a checkpoint for a key", func(s api.PairStatus) bool { return s.Checkpoints.Reasons["console input"] == 1 })

	if ws, err := page("a", "http://elsewhere.example"); err == nil {
		ws.Close()
		t.Error("another site's page gets to the guest's keyboard")
	}
	for _, primary := range []string{"a", "b"} {
		var all []io.ReadWriteCloser
		for _, through := range []string{"a", "b"} {
			ws, err := page(through, "http://localhost")
			if err != nil {
				t.Fatalf("WebSocket through %s: %v", through, err)
			}
			all = append(all, open(through), ws)
		}
		for _, c := range all {
			talk(c)
		}
		p.QEMU(primary).Die("power lost")
		for _, c := range all {
			if rest, err := io.ReadAll(c); len(rest) > 0 && err == nil {
				t.Errorf("after the primary's end came %q", rest)
			}
			c.Close()
		}
		if primary == "a" {
			p.protected("b", "a")
		}
	}
}
