package roster

import (
	"os"
	"path/filepath"
	"testing"

	"github.com/rs/zerolog"

	"colod/coordinator/config"
	"colod/coordinator/driver"
	"colod/coordinator/host/vmfiles"
	"colod/coordinator/witness"
	"colod/internal/test/must"
)

// newRoster returns the roster of host a, without drivers, whose witness has this record.
func newRoster(t *testing.T, record witness.Record) *Roster {
	file, err := witness.OpenFile(t.TempDir())
	must.OK(t, err)
	_, err = file.Swap(t.Context(), witness.Record{}, record)
	must.OK(t, err)
	return &Roster{ctx: t.Context(), log: zerolog.Nop(), arb: file, cfg: &config.Config{Node: "a", StateDir: t.TempDir(), RunDir: t.TempDir()}}
}

func TestImagesGoOnlyWithADeletedVM(t *testing.T) {
	for name, c := range map[string]struct {
		ended         bool
		reason        string
		shared, stays bool
	}{
		"deleted":                    {true, "deleted by an operator", false, false},
		"running":                    {false, "", false, true},
		"shut down":                  {true, "shut down", false, true},
		"deleted, and another's too": {true, "deleted by an operator", true, true},
	} {
		image := filepath.Join(t.TempDir(), "image")
		must.OK(t, os.WriteFile(image, []byte("the only copy"), 0o600))
		var vms []vmfiles.VM
		if c.shared {
			vms = []vmfiles.VM{{Name: "other", Files: []vmfiles.File{{Path: image, Raw: true}}}}
		}
		r := newRoster(t, witness.Record{VM: "g", Generation: 1, Primary: "a", Ended: c.ended, Reason: c.reason})
		_, err := r.deleteImages(&config.Pair{Name: "g", Disks: []config.Disk{{Path: image, Format: "raw", Size: 1 << 20, Kind: "replicated"}}}, vms)
		if err != nil || exists(image) != c.stays {
			t.Errorf("%s: the image stays: %v; %v", name, exists(image), err)
		}
	}
}

// Pending settings change the machine, which both copies must share.
func TestVMIsOffOnlyIfNoOtherHostCanRunIt(t *testing.T) {
	for record, off := range map[witness.Record]bool{
		{Primary: "a"}: true, {Primary: "b", Ended: true}: true, {Primary: "a", Secondary: "b"}: false, {Primary: "b"}: false,
	} {
		record.VM, record.Generation = "g", 1
		r := newRoster(t, record)
		r.drivers = map[string]*driver.Driver{"g": {}}
		if r.isVMOff(t.Context(), "g") != off {
			t.Errorf("%v: the VM counts as off: %v", record, !off)
		}
	}
}

func TestImagesOfAServedVMStay(t *testing.T) {
	image := filepath.Join(t.TempDir(), "image")
	must.OK(t, os.WriteFile(image, []byte("in use"), 0o600))
	r := newRoster(t, witness.Record{VM: "g", Generation: 1, Primary: "a", Ended: true, Reason: "deleted by an operator"})
	r.drivers = map[string]*driver.Driver{"g": {}}
	_, err := r.deleteImages(&config.Pair{Name: "g", Disks: []config.Disk{{Path: image, Format: "raw", Size: 1 << 20, Kind: "replicated"}}}, nil)
	if err == nil || !exists(image) {
		t.Errorf("the image stays: %v; %v", exists(image), err)
	}
}
