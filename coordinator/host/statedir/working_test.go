package statedir

import (
	"maps"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
)

// An undo would start the VM from older data, or let its QEMU reach more than it should.
func TestUndoLeavesDataAndLimitsAlone(t *testing.T) {
	dir, p := t.TempDir(), &config.Pair{Name: "g", Disks: []config.Disk{{}}}
	set := func(word string) {
		for _, key := range []string{"disks[0].path", "vm.nvram", "vm.reach", "vm.kernel"} {
			must.OK(t, p.SetValue(key, "/"+word))
		}
	}
	set("old")
	must.OK(t, NoteWorking(dir, p))
	set("new")
	if changed := ReadWorking(dir, "g").ListChanged(p); !maps.Equal(changed, map[string]string{"vm.kernel": "/old"}) {
		t.Errorf("an undo would set %v", changed)
	}
}
