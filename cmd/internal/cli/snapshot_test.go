package cli

import (
	"testing"

	"colod/coordinator/api"
)

func TestNameMeansPrimarysSnapshot(t *testing.T) {
	mine := api.Snapshot{Name: "x", Note: "primary", Disks: []api.SnapshotDisk{{Path: "/images/x"}}}
	theirs := api.Snapshot{Name: "x", Note: "secondary", Disks: []api.SnapshotDisk{{}}}
	for _, c := range []struct {
		all  []api.Snapshot
		want string
	}{{[]api.Snapshot{theirs, mine}, "primary"}, {[]api.Snapshot{mine, theirs}, "primary"}, {[]api.Snapshot{theirs}, "secondary"}} {
		if got := chooseSnapshot(c.all, "x"); got == nil || got.Note != c.want {
			t.Errorf("of %+v: got %+v, want that of the %s", c.all, got, c.want)
		}
		if got := chooseSnapshot(c.all, "y"); got != nil {
			t.Errorf("an unknown name gives %+v", got)
		}
	}
}
