package evacuation

import (
	"testing"

	"colod/coordinator/api"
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
