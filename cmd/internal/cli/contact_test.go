package cli

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"colod/internal/test/must"
)

// freezingListener stops accepting when frozen is set, and keeps all connections open, as a daemon
// does after SIGSTOP.
type freezingListener struct {
	net.Listener
	frozen atomic.Bool
	thawed <-chan struct{}
}

func (l *freezingListener) Accept() (net.Conn, error) {
	conn, err := l.Listener.Accept()
	if l.frozen.Load() {
		<-l.thawed
	}
	return conn, err
}

// serveUntilFrozen starts a daemon with one protected VM, g. It freezes at the first request whose
// URL ends with at, after it has sent begun.
func serveUntilFrozen(t *testing.T, at, begun string) (socket string) {
	socket = filepath.Join(t.TempDir(), "s")
	inner, err := net.Listen("unix", socket)
	must.OK(t, err)
	l := &freezingListener{Listener: inner, thawed: t.Context().Done()}
	server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		switch {
		case strings.HasSuffix(r.URL.String(), at):
			l.frozen.Store(true)
			if begun != "" {
				conn, _, _ := http.NewResponseController(w).Hijack()
				defer conn.Close()
				fmt.Fprint(conn, begun)
			}
			<-l.thawed
		case r.URL.Path == "/v1/status":
			fmt.Fprint(w, `{"node":"a","pairs":[{"pair":"g","node":"a","state":"protected","role":"speaker","speaker":"a","standby":"b"}]}`)
		default:
			fmt.Fprint(w, `{"digest":"d"}`)
		}
	})}
	go func() { _ = server.Serve(l) }()
	t.Cleanup(func() { server.Close() })
	return socket
}

// TestDaemonFreezes: a command that waits says that it has lost contact, and reports no result.
func TestDaemonFreezes(t *testing.T) {
	const stream = "HTTP/1.1 200 OK\r\n\r\n"
	var wg sync.WaitGroup
	for _, c := range []struct{ line, at, begun, want string }{
		{"status", "/v1/overview", "", ""},
		{"migrate g", "/wait", "", "nothing was done"},
		{"checkpoint g", "/checkpoint", "", "the outcome is not known"},
		{"shutdown g", "/stop", "", "the outcome is not known"},
		{"events --follow", "known=d&pair=", "", ""},
		{"events --follow --raw --since all", "since=all", stream, ""},
		{"disk verify g", "/verify", stream, "the outcome is not known"},
		{"snapshot create g", "/snapshots", stream, "the outcome is not known"},
		{"backup g " + filepath.Join(t.TempDir(), "g.qcow2"), "/backup", stream, ""},
		{"host drain", "/switchover", "", "the outcome is not known"},
	} {
		args := append(strings.Fields(c.line), "--socket", serveUntilFrozen(t, c.at, c.begun))
		wg.Go(func() {
			// The margin above 5 s is for a busy machine. It is less than a second wait would take.
			ctx, cancel := context.WithTimeout(t.Context(), 9*time.Second)
			defer cancel()
			var out, said bytes.Buffer
			code := execute(ctx, "", args, &out, &said)
			isTold := strings.Contains(said.String(), "lost contact") && strings.Contains(said.String(), c.want)
			if code != exitUnreachable || !isTold || out.Len() > 0 || ctx.Err() != nil {
				t.Errorf("%s: exit status %d, %v, %q, %q", c.line, code, ctx.Err(), &out, &said)
			}
		})
	}
	wg.Wait()
}
