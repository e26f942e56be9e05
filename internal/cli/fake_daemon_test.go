package cli

import (
	"encoding/json"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"sync"
	"testing"

	"colod/coordinator/api"
	"colod/internal/cli/clitest"
	"colod/internal/test/must"
)

// fakeDaemon answers as a daemon does, with values that change.
type fakeDaemon struct {
	socket string
	mu     sync.Mutex
	looks  int
	events []api.Event
}

func newFakeDaemon(t *testing.T) *fakeDaemon {
	t.Helper()
	dir, err := os.MkdirTemp("", "colod") // short: a unix socket lives in it
	must.OK(t, err)
	t.Cleanup(func() { os.RemoveAll(dir) })
	d := &fakeDaemon{socket: filepath.Join(dir, "api.sock")}
	ln, err := net.Listen("unix", d.socket)
	must.OK(t, err)
	mux := http.NewServeMux()
	write := func(w http.ResponseWriter, v any) { _ = json.NewEncoder(w).Encode(v) }
	mux.HandleFunc("GET /v1/status", func(w http.ResponseWriter, _ *http.Request) {
		d.mu.Lock()
		d.looks++
		st := clitest.NewStatus("guest1", "guest2")
		st.Pairs[0].Generation = uint64(d.looks)
		d.mu.Unlock()
		write(w, st)
	})
	mux.HandleFunc("GET /v1/pairs/{name}/series", func(w http.ResponseWriter, r *http.Request) {
		write(w, api.SeriesAnswer{Pair: r.PathValue("name"), EveryMS: 1000, Points: clitest.NewPoints(60)})
	})
	mux.HandleFunc("GET /v1/events", func(w http.ResponseWriter, r *http.Request) {
		for _, e := range d.events {
			write(w, e)
		}
	})
	srv := &httptest.Server{Listener: ln, Config: &http.Server{Handler: mux}}
	srv.Start()
	t.Cleanup(srv.Close)
	return d
}
