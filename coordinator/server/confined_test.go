package server

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/rs/zerolog"

	"colod/internal/sys/sandbox"
	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestSocketRefusesVMs: a program in a VM's cell gets no answer on the API's socket, nor do its
// children. Other programs of the same user get one.
func TestSocketRefusesVMs(t *testing.T) {
	need.Programs(t, "curl")
	dir, err := os.MkdirTemp("", "colod-api-") // t.TempDir's path is too long for a socket
	must.OK(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	var log bytes.Buffer
	s, err := takeSocket(filepath.Join(dir, "api.sock"), zerolog.New(&log))
	must.OK(t, err)
	s.http.Handler = http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { fmt.Fprint(w, "the API answers") })
	served := make(chan error)
	go func() { served <- s.serve() }()

	ask := []string{"-c", "curl -s --max-time 10 --unix-socket " + s.path + " http://localhost/; true"}
	call := func(env ...string) string {
		cmd, err := sandbox.Command(t.Context(), sandbox.Spec{Programs: []string{"/usr", "/bin", "/lib", "/lib64"}, Read: []string{"/etc", "/proc/sys"}, Write: []string{"/dev/null"}, Forks: true},
			append(os.Environ(), env...), "/bin/sh", ask...)
		must.OK(t, err)
		out, err := cmd.CombinedOutput()
		if err != nil {
			t.Fatalf("%v: %s", err, out)
		}
		return string(out)
	}
	if out := call(); out != "" {
		t.Errorf("a program in a cell got %q", out)
	}
	c := http.Client{Transport: &http.Transport{DialContext: func(ctx context.Context, _, _ string) (net.Conn, error) {
		return (&net.Dialer{}).DialContext(ctx, "unix", s.path)
	}}}
	r, err := c.Get("http://localhost/")
	must.OK(t, err)
	b, err := io.ReadAll(r.Body)
	r.Body.Close()
	if err != nil || string(b) != "the API answers" {
		t.Errorf("others get %q, %v", b, err)
	}
	c.CloseIdleConnections()
	must.OK(t, errors.Join(s.close(), <-served))
	if !strings.Contains(log.String(), "was refused") {
		t.Errorf("the log does not tell: %s", log.String())
	}
}
