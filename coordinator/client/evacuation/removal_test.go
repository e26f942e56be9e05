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
	"colod/coordinator/client"
	"colod/coordinator/pair"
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
	vm.Status.Disks = &api.DiskStatus{Damaged: "the disks differ"}
	if r.noteOwnData([]api.OverviewGuest{vm}) == nil {
		t.Error("a host with one side of disks that differ is removed")
	}
	vm.Status.Disks, vm.OnOneHost = nil, []api.KeptImage{{Kind: api.KeptBackups, Host: "a", Path: "/backups"}}
	if err := r.noteOwnData([]api.OverviewGuest{vm}); err != nil || len(r.Kept) != 2 || r.Kept[1].Path != "/backups" {
		t.Errorf("the inventory: %+v, %v", r.Kept, err)
	}
}

func TestRemovalWaitsForUnprotectedVMs(t *testing.T) {
	r := Removal{Job: NewJob("", "b", func(string) {})}
	two, three := []string{"a", "b"}, []string{"a", "b", "c"}
	for name, c := range map[string]struct {
		state         pair.State
		other         string
		hosts         []string
		waits, refuse bool
	}{
		"copied to the host":          {pair.Syncing, "b", three, true, false},
		"copied to another host":      {pair.Syncing, "c", three, true, false},
		"waits for its copy":          {pair.Unprotected, "", three, true, false},
		"protected by another host":   {pair.Protected, "c", three, false, false},
		"copied to its only other":    {pair.Syncing, "b", two, false, true},
		"no other host could take it": {pair.Unprotected, "", two, false, false},
	} {
		vm := api.OverviewGuest{Machine: &api.GuestMachine{Nodes: c.hosts}, Status: api.PairStatus{Node: "a", Speaker: "a", State: c.state.String(), Peer: api.Peer{Node: c.other}}}
		if c.state == pair.Protected {
			vm.Status.Standby = c.other
		}
		if vms, err := r.selectAffected([]api.OverviewGuest{vm}, c.hosts); (len(vms) > 0) != c.waits || (err != nil) != c.refuse {
			t.Errorf("%s: waits for %d VMs, %v", name, len(vms), err)
		}
	}
}

// awaitCopiesAt lets a removal of host b wait for the copies of a VM with one replicated disk.
// answer stands in for the daemon, and gets the path of each request.
func awaitCopiesAt(t *testing.T, answer func(path string) any) error {
	socket := filepath.Join(t.TempDir(), "s")
	listener, err := net.Listen("unix", socket)
	must.OK(t, err)
	defer listener.Close()
	go http.Serve(listener, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if a := answer(r.URL.Path); a == nil {
			http.Error(w, "the daemon is busy", http.StatusServiceUnavailable)
		} else if err := json.NewEncoder(w).Encode(a); err != nil {
			t.Error(err)
		}
	}))
	r := Removal{Job: NewJob(client.Socket(socket), "b", func(string) {})}
	vm := api.OverviewGuest{Status: api.PairStatus{Pair: "web1"}, Machine: &api.GuestMachine{Disks: []api.MachineDisk{{Kind: "replicated"}}}}
	return r.awaitCopies(t.Context(), &vm, isProtected)
}

// makeStatus returns what host d says about web1, whose primary is on host a.
func makeStatus(secondary string, generation uint64) api.NodeStatus {
	return api.NodeStatus{Pairs: []api.PairStatus{{Pair: "web1", Node: "d", State: pair.Ready.String(), Speaker: "a", Standby: secondary, Generation: generation}}}
}

func setSnapshotPatience(t *testing.T, patience time.Duration) {
	was := SnapshotPatience
	SnapshotPatience = patience
	t.Cleanup(func() { SnapshotPatience = was })
}

// TestRemovalDistrustsListOfUnprotectedVM: while a VM is copied again, its primary lists only its
// own snapshots. A snapshot that only the secondary has must still hold the removal up.
func TestRemovalDistrustsListOfUnprotectedVM(t *testing.T) {
	setSnapshotPatience(t, 0)
	var lists atomic.Uint64
	err := awaitCopiesAt(t, func(path string) any {
		if strings.HasSuffix(path, "/snapshots") {
			return []api.Snapshot{{Name: "first", Nodes: []string{"b"}}}[:min(lists.Add(1)-1, 1)]
		}
		return makeStatus("b", 1+min(lists.Load(), 1)) // the VM is copied again during the first list
	})
	if err == nil || !strings.Contains(err.Error(), "snapshot first of web1") {
		t.Errorf("got %v, want the snapshot that only host b has", err)
	}
}

// TestRemovalTakesNoErrorForDeletion: a VM is not deleted because one request for it has failed.
func TestRemovalTakesNoErrorForDeletion(t *testing.T) {
	setSnapshotPatience(t, 0)
	var asked atomic.Uint64
	err := awaitCopiesAt(t, func(path string) any {
		if strings.HasSuffix(path, "/snapshots") {
			return []api.Snapshot{{Name: "first", Nodes: []string{"b"}}}
		}
		switch asked.Add(1) {
		case 1:
			return api.NodeStatus{} // this host does not have the VM
		case 2:
			return nil
		}
		return makeStatus("b", 1)
	})
	if err == nil || !strings.Contains(err.Error(), "snapshot first of web1") {
		t.Errorf("got %v, want the snapshot that only host b has", err)
	}
}

// TestRemovalFollowsNewSecondary: it does not wait for snapshots on a host that has lost its copy.
func TestRemovalFollowsNewSecondary(t *testing.T) {
	setSnapshotPatience(t, 0)
	var hasListed atomic.Bool
	must.OK(t, awaitCopiesAt(t, func(path string) any {
		if strings.HasSuffix(path, "/snapshots") {
			hasListed.Store(true)
			return []api.Snapshot{{Name: "first", Nodes: []string{"a", "e"}}}
		}
		if hasListed.Load() {
			return makeStatus("e", 2)
		}
		return makeStatus("c", 1)
	}))
}

// TestRemovalTakesNoSilenceForDeletion: a VM that this host does not have is deleted only if all
// other hosts say that they do not have it either.
func TestRemovalTakesNoSilenceForDeletion(t *testing.T) {
	was := Patience
	Patience = 0
	t.Cleanup(func() { Patience = was })
	all, silent := []api.OverviewHost{{Name: "a"}, {Name: "d"}}, []api.OverviewHost{{Name: "a", Problem: "host a does not answer"}, {Name: "d"}}
	for name, c := range map[string]struct {
		overview  any
		isDeleted bool
	}{
		"all hosts answer":          {api.Overview{Hosts: all}, true},
		"a host is silent":          {api.Overview{Hosts: silent}, false},
		"only the witness knows it": {api.Overview{Hosts: silent, Guests: []api.OverviewGuest{{Status: api.PairStatus{Pair: "web1"}}}}, false},
		"the overview fails":        {nil, false},
	} {
		err := awaitCopiesAt(t, func(path string) any {
			if path == "/v1/overview" {
				return c.overview
			}
			return api.NodeStatus{Node: "d"}
		})
		if (err == nil) != c.isDeleted {
			t.Errorf("%s: %v", name, err)
		}
	}
}
