package backup

import (
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"

	"colod/coordinator/api"
	"colod/coordinator/client"
	"colod/internal/test/must"
)

// outcomeReporter ignores outcomes, and expects nothing else.
type outcomeReporter struct{ Reporter }

func (outcomeReporter) ShowOutcome(Outcome) {}

// TestAllOmitsNoVM: host c has no part in the VM db1, so it must not pass for backed up.
func TestAllOmitsNoVM(t *testing.T) {
	own, disks := api.PairStatus{Pair: "web1", State: "stopped"}, &api.GuestMachine{Disks: make([]api.MachineDisk, 1)}
	mux := http.NewServeMux()
	var isBroken atomic.Bool
	for path, answer := range map[string]any{
		"/v1/status": api.NodeStatus{Node: "c", Pairs: []api.PairStatus{own}},
		"/v1/overview": api.Overview{Guests: []api.OverviewGuest{
			{Status: api.PairStatus{Pair: "web1", Speaker: "a"}, Machine: disks},
			{Status: api.PairStatus{Pair: "db1", Speaker: "a"}, Machine: disks},
			{Status: api.PairStatus{Pair: "deleted", State: "stopped"}, Machine: disks},
			{Status: api.PairStatus{Pair: "diskless", Speaker: "a"}, Machine: &api.GuestMachine{}},
		}},
	} {
		mux.HandleFunc(path, func(w http.ResponseWriter, _ *http.Request) {
			if isBroken.Load() && path == "/v1/overview" {
				w.WriteHeader(http.StatusInternalServerError)
				return
			}
			_ = json.NewEncoder(w).Encode(answer)
		})
	}
	socket := filepath.Join(t.TempDir(), "s")
	ln, err := net.Listen("unix", socket)
	must.OK(t, err)
	defer ln.Close()
	go func() { _ = http.Serve(ln, mux) }()
	r := Runner{Daemon: client.Socket(socket), Reporter: outcomeReporter{}}
	all, err := r.TakeAll(t.Context(), Options{To: t.TempDir(), Keep: 1})
	if err != nil || len(all) != 2 || all[0].Error != "" || !strings.Contains(all[1].Error, "backup db1: host c is not a host") {
		t.Errorf("%+v, %v", all, err)
	}
	isBroken.Store(true)
	all, err = r.TakeAll(t.Context(), Options{To: t.TempDir(), Keep: 1})
	if err != nil || len(all) != 2 || all[0].VM != "web1" || all[0].Error != "" || !strings.Contains(all[1].Error, "may have more VMs") {
		t.Errorf("without the overview: %+v, %v", all, err)
	}
}
