package vmimport

import (
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
	"colod/qmp/qemutest"
)

// TestInspectOnProxmox: a bad image is explained although qemu-img ends with status 0.
func TestInspectOnProxmox(t *testing.T) {
	need.Programs(t, "qemu-img")
	image := filepath.Join(t.TempDir(), "web.vmdk")
	must.OK(t, exec.Command("qemu-img", "create", "-q", "-f", "vmdk", "-o", "subformat=monolithicFlat", image, "1M").Run())
	qemutest.UseProxmox(t)
	if _, err := Inspect(t.Context(), image, ""); err != nil {
		t.Errorf("a whole image: %v", err)
	}
	must.OK(t, os.Remove(strings.Replace(image, ".vmdk", "-flat.vmdk", 1)))
	if _, err := Inspect(t.Context(), image, ""); err == nil || !strings.Contains(err.Error(), "a part of it is missing on this host") {
		t.Errorf("an image without its extent: %v", err)
	}
}
