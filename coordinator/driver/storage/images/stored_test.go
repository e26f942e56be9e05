package images

import (
	"testing"

	"github.com/rs/zerolog"

	"colod/internal/test/must"
	"colod/internal/test/stored"
	"colod/internal/util/statefile"
	"colod/qmp/disk"
)

// The layout has no disks, so Open leaves the records as it has read them.
func TestStoredRecords(t *testing.T) {
	f := stored.Copy(t, "a/disks/guest/files.json")
	b := Open(Options{Layout: &disk.Layout{Dir: f.Dir}, Log: zerolog.Nop(), Say: func(string) {}})
	f.CheckWhole(t, b.saved)
}

func TestStoredLease(t *testing.T) {
	f := stored.Copy(t, "a/disks/guest/lease.json")
	b := &Book{Options: Options{Layout: &disk.Layout{Dir: f.Dir}}}
	var lease aloneLease
	must.OK(t, statefile.Read(b.locateLease(), leaseKind, &lease))
	f.CheckWhole(t, lease)
}
