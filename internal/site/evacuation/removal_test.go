package evacuation

import (
	"encoding/json"
	"net"
	"net/http"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"colod/coordinator/api"
	"colod/coordinator/pair"
	"colod/internal/site/daemon"
	"colod/internal/test/must"
)

func TestRemovalSeesDataThatOnlyTheHostHas(t *testing.T) {
	r := Removal{Job: NewJob("", "a", func(string) {})}
	vm := api.OverviewGuest{Machine: &api.GuestMachine{Nodes: []string{"a", "b"}}, Kept: []api.KeptImage{{Host: "b"}, {Host: "a", Path: "/kept"}}}
	if err := r.noteOwnData([]api.OverviewGuest{vm}); err != nil || len(r.Kept) != 1 || r.Kept[0].Path != "/kept" {
		t.Errorf("kept images: %+v, %v", r.Kept, err)
	}
	vm.Status.Disks = &api.DiskStatus{Parted: "both hosts have writes"}
	if r.noteOwnData([]api.OverviewGuest{vm}) == nil {
		t.Error("a host with one side of parted disks is removed")
	}
}

// TestRemovalDistrustsListOfUnprotectedVM: while a VM is copied again, its primary lists only its
// own snapshots. One that only the secondary has must still hold the removal up.
func TestRemovalDistrustsListOfUnprotectedVM(t *testing.T) {
	defer func(was time.Duration) { SnapshotPatience = was }(SnapshotPatience)
	SnapshotPatience = 0
	var lists atomic.Uint64
	status := func() api.PairStatus { // the VM is copied again during the first list
		return api.PairStatus{Pair: "web1", Node: "c", State: pair.Standby.String(), Speaker: "a", Standby: "b", Generation: 1 + min(lists.Load(), 1)}
	}
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	must.OK(t, err)
	defer listener.Close()
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		var answer any = api.NodeStatus{Pairs: []api.PairStatus{status()}}
		if strings.HasSuffix(r.URL.Path, "/snapshots") {
			answer = []api.Snapshot{{Name: "first", Nodes: []string{"b"}}}[:min(lists.Add(1)-1, 1)]
		}
		if err := json.NewEncoder(w).Encode(answer); err != nil {
			t.Error(err)
		}
	}))
	r := Removal{Job: NewJob(daemon.Socket(socket), "b", func(string) {})}
	vm := api.OverviewGuest{Status: status(), Machine: &api.GuestMachine{Disks: []api.MachineDisk{{Kind: "replicated"}}}}
	if err := r.awaitCopies(t.Context(), &vm, isProtected); err == nil || !strings.Contains(err.Error(), "snapshot first of web1") {
		t.Errorf("got %v, want the snapshot that only host b has", err)
	}
}
