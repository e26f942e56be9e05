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

func TestSnapshotDeleteAsksOnTerminal(t *testing.T) {
	socket, take := recordRequests(t, "web1")
	args := []string{"snapshot", "delete", "web1", "monday", "--socket", socket}
	for answer, isDeleted := range map[string]bool{"no\n": false, "delete\n": true} {
		o := startOnTerminal(t, 100, 24, nil, args...)
		o.await("Type delete to continue")
		o.write(answer)
		o.await(map[bool]string{false: "nothing was done", true: "was deleted"}[isDeleted])
		if request := take(); (request != "") != isDeleted {
			t.Errorf("the answer %q leads to the request %q", answer, request)
		}
	}
	startOnTerminal(t, 100, 24, nil, append(args, "--yes")...).await("was deleted")
}
