package cli

import (
	"bytes"
	"context"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/config"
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

// TestDaemonFreezes: after a long silence, a command ends and reports no result.
func TestDaemonFreezes(t *testing.T) {
	defer func(was time.Duration) { api.SilenceLimit = was }(api.SilenceLimit)
	api.SilenceLimit = 4 * time.Second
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
			ctx, cancel := context.WithTimeout(t.Context(), 30*time.Second)
			defer cancel()
			var out, said sharedText
			code := execute(ctx, "", args, &out, &said)
			isTold := strings.Contains(said.String(), "lost contact") && strings.Contains(said.String(), c.want)
			if code != exitUnreachable || !isTold || out.String() != "" || ctx.Err() != nil {
				t.Errorf("%s: exit status %d, %v, %q, %q", c.line, code, ctx.Err(), &out, &said)
			}
		})
	}
	wg.Wait()
}

// TestHookRefusesWhileTheDaemonIsFrozen: the VM may run on another host by now.
func TestHookRefusesWhileTheDaemonIsFrozen(t *testing.T) {
	defer func(was time.Duration) { api.SilenceLimit = was }(api.SilenceLimit)
	api.SilenceLimit = 5 * time.Second
	dir := t.TempDir()
	must.OK(t, os.Symlink(serveUntilFrozen(t, "/v1/status", ""), filepath.Join(dir, "api.sock")))
	adopted := strings.NewReplacer("# adopt: false", "adopt: true", "# run_dir: /run/colod", "run_dir: "+dir).Replace(config.Example())
	must.OK(t, os.WriteFile(filepath.Join(dir, "colod.yaml"), []byte(adopted), 0o600))
	must.OK(t, os.WriteFile(filepath.Join(dir, "100.conf"), []byte("net0: virtio=52:54:00:12:34:56\n"), 0o600))
	var out, said sharedText
	code := execute(t.Context(), "", []string{"hook", "--config", filepath.Join(dir, "colod.yaml"), "--vms", dir, "100", "pre-start"}, &out, &said)
	if code != exitFailed || !strings.Contains(said.String(), "lost contact") {
		t.Errorf("exit status %d, %q", code, &said)
	}
}

// sharedText is an output that a test reads while a command writes it.
type sharedText struct {
	mu   sync.Mutex
	text bytes.Buffer
}

func (s *sharedText) Write(b []byte) (int, error) {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.Write(b)
}

func (s *sharedText) String() string {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.text.String()
}

// TestDaemonStalls: a command says that it has lost contact, and outlasts the stall.
func TestDaemonStalls(t *testing.T) {
	const stall = 12 * time.Second
	const lost, back = "colod: lost contact with colod; still waiting\n", "colod: contact with colod is back\n"
	var wg sync.WaitGroup
	for line, want := range map[string]int{
		"status --json": exitOK, "checkpoint g": exitOK, "shutdown g": exitOK, "host handover": exitOK,
		"checkpoint g --timeout 9s": exitUnreachable, "shutdown g --timeout 9s": exitUnreachable,
	} {
		socket := filepath.Join(t.TempDir(), "s")
		l, err := net.Listen("unix", socket)
		must.OK(t, err)
		server := &http.Server{Handler: http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
			fmt.Fprint(w, `{"node":"a","pair":"g","pairs":[{"pair":"g","node":"a","state":"protected","role":"speaker"}]}`)
		})}
		defer server.Close()
		var out, said sharedText
		time.AfterFunc(stall, func() { _ = server.Serve(l) })
		wg.Go(func() {
			code := execute(t.Context(), "", append(strings.Fields(line), "--socket", socket), &out, &said)
			if code != want || !strings.HasPrefix(said.String(), lost) || strings.Contains(said.String(), back) != (want == exitOK) {
				t.Errorf("%s: exit status %d, %q", line, code, &said)
			}
		})
	}
	wg.Wait()
}

// TestWatchOutlastsRestart: status --watch continues after systemd has restarted a frozen daemon.
func TestWatchOutlastsRestart(t *testing.T) {
	socket := filepath.Join(t.TempDir(), "s")
	frozen, err := net.Listen("unix", socket)
	must.OK(t, err)
	defer frozen.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	var out, said sharedText
	var wg sync.WaitGroup
	defer wg.Wait()
	defer cancel()
	wg.Go(func() {
		defer cancel()
		execute(ctx, "", []string{"status", "--watch", "--json", "--socket", socket}, &out, &said)
	})
	await := func(in *sharedText, want string) {
		for ; !strings.Contains(in.String(), want); time.Sleep(waitPoll) {
			if ctx.Err() != nil {
				t.Fatalf("no %q: %q, %q", want, &out, &said)
			}
		}
	}
	await(&said, "still waiting")
	frozen.Close()
	l, err := net.Listen("unix", socket)
	must.OK(t, err)
	defer l.Close()
	go func() {
		_ = http.Serve(l, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, `{"node":"a"}`) }))
	}()
	await(&said, "is back")
	await(&out, `"node"`)
}
