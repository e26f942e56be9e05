package disk

import (
	"os"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/qmp/qemutest"
)

// TestRealCheckOnProxmox: a bad image is explained although qemu-img ends with status 0.
func TestRealCheckOnProxmox(t *testing.T) {
	qemutest.UseProxmox(t)
	h := newHost(t, "a", QCOW2)
	h.makeImages()
	must.OK(t, h.layout.Check(t.Context(), false))
	must.OK(t, os.WriteFile(h.layout.Disks[0].Path, make([]byte, 1<<20), 0o600))
	if err := h.layout.Check(t.Context(), false); err == nil || !strings.Contains(err.Error(), "is no qcow2 image: set format: raw") {
		t.Errorf("a raw image as qcow2: %v", err)
	}
}
