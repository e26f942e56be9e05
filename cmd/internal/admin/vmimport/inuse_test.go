package vmimport

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/internal/test/must"
	"colod/internal/test/need"
)

// TestSavedDomain: after virsh managedsave a domain is shut off, but its disks are not complete.
func TestSavedDomain(t *testing.T) {
	need.Programs(t, "qemu-img")
	dir, was := t.TempDir(), savedDomains
	savedDomains = dir
	t.Cleanup(func() { savedDomains = was })
	image, memory := filepath.Join(dir, "web1.qcow2"), filepath.Join(dir, "web1.save")
	qemu(t, "qemu-img", "create", "-q", "-f", "qcow2", image, "8M")
	fill := func() error {
		m, err := FromDomain([]byte(`<domain type='kvm'><name>web1</name><memory unit='MiB'>512</memory><os><type>hvm</type></os><devices>
<disk type='file'><source file='` + image + `'/><target dev='vda'/></disk><interface type='bridge'/></devices></domain>`))
		must.OK(t, err)
		return m.Fill(t.Context(), filepath.Join(dir, "to"))
	}
	must.OK(t, fill())
	must.OK(t, os.WriteFile(memory, nil, 0o600))
	if err := fill(); err == nil || !strings.Contains(err.Error(), "virsh start web1") {
		t.Errorf("a saved domain: %v", err)
	}
}
