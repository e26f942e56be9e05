package storage

import (
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/stored"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

func TestStoredTrails(t *testing.T) {
	for with, f := range map[string]stored.File{
		"b": stored.Copy(t, "a/disks/guest/trail.json"), "a": stored.Copy(t, "b/disks/guest/trail.json"),
	} {
		k := &Disks{layout: &disk.Layout{Dir: f.Dir, Disks: []disk.Disk{{Kind: disk.Replicated}}}}
		k.loadTrail()
		got := k.trail.Load()
		if f.CheckWhole(t, got); got == nil || got.With != with || got.Primary != (with == "b") {
			t.Errorf("the trail with host %s is %+v", with, got)
		}
	}
}

func TestStoredFindings(t *testing.T) {
	f := stored.Copy(t, "a/disks/guest/verified.json")
	k := &Disks{layout: &disk.Layout{Dir: f.Dir}}
	var got findings
	must.OK(t, statefile.Read(k.findingsPath(), findingsKind, &got))
	f.CheckWhole(t, got)
}
