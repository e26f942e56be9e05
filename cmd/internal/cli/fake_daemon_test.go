package cli

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"testing"

	"colod/cmd/internal/cli/clitest"
	"colod/coordinator/api"
	"colod/internal/test/must"
)

// fakeDaemon answers as a daemon does, with values that change.
type fakeDaemon struct {
	socket string
	mu     sync.Mutex
	looks  int
	events []api.Event
}

// serveSocket answers on a new socket until the test ends, and returns its path.
func serveSocket(t *testing.T, h http.Handler) string {
	t.Helper()
	dir, err := os.MkdirTemp("", "colod") // short: a unix socket lives in it
	must.OK(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	socket := filepath.Join(dir, "api.sock")
	ln, err := net.Listen("unix", socket)
	must.OK(t, err)
	srv := &httptest.Server{Listener: ln, Config: &http.Server{Handler: h}}
	srv.Start()
	t.Cleanup(srv.Close)
	return socket
}

// serveAnswer returns the socket of a daemon that gives the same answer to every request.
func serveAnswer(t *testing.T, answer any) string {
	t.Helper()
	return serveSocket(t, http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { _ = json.NewEncoder(w).Encode(answer) }))
}

// runLine runs a command line against the daemon at socket.
func runLine(t *testing.T, socket, line string) (code int, stdout, stderr string) {
	var out, errOut strings.Builder
	code = execute(t.Context(), "", append(strings.Fields(line), "--socket", socket), &out, &errOut)
	return code, out.String(), errOut.String()
}

func newFakeDaemon(t *testing.T) *fakeDaemon {
	t.Helper()
	d := &fakeDaemon{}
	mux := http.NewServeMux()
	write := func(w http.ResponseWriter, v any) { _ = json.NewEncoder(w).Encode(v) }
	look := func() *api.NodeStatus {
		d.mu.Lock()
		defer d.mu.Unlock()
		d.looks++
		st := clitest.NewStatus("guest1", "guest2")
		st.Pairs[0].Generation = uint64(d.looks)
		return st
	}
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) { write(w, look()) })
	mux.HandleFunc("GET /v1/overview", func(w http.ResponseWriter, _ *http.Request) { write(w, clitest.NewSite(look())) })
	mux.HandleFunc("GET /v1/overview/{name}/series", func(w http.ResponseWriter, r *http.Request) {
		write(w, api.SeriesAnswer{Pair: r.PathValue("name"), EveryMS: 1000, Points: clitest.NewPoints(60)})
	})
	mux.HandleFunc("GET /v1/events", func(w http.ResponseWriter, r *http.Request) {
		for _, e := range d.events {
			write(w, e)
		}
	})
	d.socket = serveSocket(t, mux)
	return d
}
