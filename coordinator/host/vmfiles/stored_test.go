package vmfiles

import (
	"encoding/json"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/stored"
)

func TestStoredNeededFiles(t *testing.T) {
	f := stored.Copy(t, "a/needed")
	var vms []VM
	must.OK(t, json.Unmarshal(f.Data, &vms))
	f.CheckWhole(t, vms)
	files, err := Load(f.StateDir, "")
	must.OK(t, err)
	if why := files["/run/colod-lab/sample/a/disk.raw"]; why == "" {
		t.Errorf("the VM's image is not among %v", files)
	}
}
