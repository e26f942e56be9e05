package disk

import (
	"errors"
	"path/filepath"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/stored"
	"colod/qmp/disk/activitylog"
)

// The VM has written nothing in this session, so only the checksum says something.
func TestStoredActivityLog(t *testing.T) {
	data, err := (&Layout{Dir: stored.Copy(t, "a/disks/guest/activity.log").Dir}).ReadActivity()
	must.OK(t, err)
	sizes := []int64{32 << 20}
	if regions, err := activitylog.Parse(data, "f8761521fe0d-2", sizes); err != nil || len(regions) != 1 || len(regions[0]) != 0 {
		t.Errorf("%v, %v", regions, err)
	}
	if _, err := activitylog.Parse(data, "f8761521fe0d-1", sizes); !errors.Is(err, activitylog.ErrInvalid) {
		t.Errorf("as the log of another session: %v", err)
	}
}

func TestStoredLedgers(t *testing.T) {
	for from, f := range map[string]stored.File{
		"b": stored.Copy(t, "a/disks/guest/ledger.json"), "a": stored.Copy(t, "b/disks/guest/ledger.json"),
	} {
		ledger, err := (&Layout{Dir: f.Dir}).Ledger()
		if f.CheckWhole(t, ledger); err != nil || ledger.From != from {
			t.Errorf("%+v, %v", ledger, err)
		}
	}
}

func TestStoredSnapshot(t *testing.T) {
	f := stored.Copy(t, "a/disks/guest/snapshots/YWON4DIMLQPGGM3NFHN6Y5GMKG.json")
	layout := &Layout{Dir: filepath.Dir(f.Dir), Disks: []Disk{
		{Path: filepath.Join(t.TempDir(), "disk.raw"), Format: Raw, Size: 32 << 20, Kind: Replicated},
	}}
	all, err := layout.ListSaved(func(err error) { t.Error(err) })
	if err != nil || len(all) != 1 || all[0].Name != "first" {
		t.Fatalf("%+v, %v", all, err)
	}
	f.CheckWhole(t, all[0])
}
