package backup

import (
	"encoding/json"
	"fmt"
	"net"
	"net/http"
	"os"
	"path/filepath"
	"sync/atomic"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/coordinator/site/hostapi"
	"colod/internal/test/must"
)

type silentReporter struct{}

func (silentReporter) ShowProgress(string, api.BackupProgress) {}
func (silentReporter) EndProgress()                            {}
func (silentReporter) ShowOutcome(Outcome)                     {}
func (silentReporter) Warn(string)                             {}

// The series is opened before the snapshot is requested, so this daemon needs to offer none.
func TestRequestsHaveTheirOwnSeries(t *testing.T) {
	const settings = `node: a
listen: 198.51.100.1:7420
tls: {ca: ca.pem, cert: a.pem, key: a.key}
arbiter: {etcd: {endpoints: ["https://198.51.100.11:2379"]}}
spare: {bridge: br0}
state_dir: %s
backup: {keep: 1, to: %s}
`
	dir, to := t.TempDir(), t.TempDir()
	file, sock := filepath.Join(dir, "colod.yaml"), filepath.Join(dir, "api")
	must.OK(t, os.WriteFile(file, fmt.Appendf(nil, settings, dir, to), 0o600))
	must.OK(t, os.WriteFile(filepath.Join(dir, hostapi.BackupWanted+"web1"), nil, 0o600))
	must.OK(t, os.WriteFile(filepath.Join(dir, hostapi.BackupWanted+"gone"), nil, 0o600))
	mux := http.NewServeMux()
	mux.HandleFunc("/v1/status", func(w http.ResponseWriter, _ *http.Request) {
		_ = json.NewEncoder(w).Encode(api.NodeStatus{Node: "a", Pairs: []api.PairStatus{{Pair: "web1", Speaker: "a"}, {Pair: "gone", State: "stopped"}}})
	})
	var noted atomic.Bool
	mux.HandleFunc("/v1/pairs/gone/backup/note", func(http.ResponseWriter, *http.Request) { noted.Store(true) })
	mux.HandleFunc("/v1/pairs/web1/backup/outcome", func(http.ResponseWriter, *http.Request) {
		t.Error("the outcome replaces that of the nightly backup")
	})
	listener, err := net.Listen("unix", sock)
	must.OK(t, err)
	server := &http.Server{Handler: mux}
	go server.Serve(listener)
	defer server.Close()

	r := Runner{Daemon: client.Socket(sock), Reporter: silentReporter{}}
	_, err = r.TakeWanted(t.Context(), file, dir)
	must.OK(t, err)
	if _, err := os.Stat(filepath.Join(to, requestedDir, "web1")); err != nil {
		t.Errorf("the request has no series of its own: %v", err)
	}
	if !noted.Load() {
		t.Error("no event tells why a request has led to no backup")
	}
}
