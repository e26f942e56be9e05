package preflight

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"colod/coordinator/config"
	"colod/internal/test/must"
	"colod/netfilter"
)

func TestCheckCopy(t *testing.T) {
	was := CheckBridge
	t.Cleanup(func() { CheckBridge = was })
	CheckBridge = func(name string) error {
		if name == "br0" {
			return nil
		}
		return netfilter.ErrMissing
	}
	dir := t.TempDir()
	must.OK(t, os.WriteFile(filepath.Join(dir, "short.iso"), make([]byte, 2048), 0o600))
	for _, c := range []struct {
		bridge, vm, rest string
		cds, data        []int64
		want             string
	}{
		{"br0", "", "cdroms: [DIR/new.iso], disks: [{path: DIR/new.qcow2, size: 1M}]", []int64{4096}, []int64{1}, ""},
		{"br9", "", "", nil, nil, "there is no bridge br9"},
		{"br0", ", kernel: DIR/vmlinuz", "", nil, nil, "vm.kernel"},
		{"br0", "", "cdroms: [DIR/short.iso]", []int64{4096}, nil, "has 2048 bytes here, and 4096"},
		{"br0", "", "cdroms: [DIR/new.iso]", []int64{0}, nil, "exists neither here nor"},
		{"br0", "", "cdroms: [DIR/no/such/new.iso]", []int64{4096}, nil, "cannot write to its directory"},
		{"br0", "", "disks: [{path: DIR/no/such/new.qcow2, size: 1M}]", nil, nil, "the new image belongs in"},
		{"br0", "", "disks: [{path: DIR/base.qcow2, size: 1M, kind: shared}]", nil, nil, "give each host the shared image"},
		{"br0", "", "disks: [{path: DIR/new.qcow2, size: 16000G}]", nil, []int64{16000 << 30}, "the copy needs"},
	} {
		entry := fmt.Sprintf(`{name: g, nodes: [{name: a, address: "192.0.2.1:1"}, {name: b, address: "192.0.2.2:1"}],
  network: {bridge: %s, tap: vm0, mac: "52:54:00:12:34:56"}, vm: {memory: 64M%s}, %s}`, c.bridge, c.vm, c.rest)
		p, err := config.CheckPair("entry", []byte(strings.ReplaceAll(entry, "DIR", dir)))
		must.OK(t, err)
		got := CheckCopy(p, dir, c.cds, c.data)
		if c.want == "" && len(got) > 0 || c.want != "" && (len(got) != 1 || !strings.Contains(got[0].Error(), c.want)) {
			t.Errorf("%s%s %s: %v, want %q", c.bridge, c.vm, c.rest, got, c.want)
		}
	}
}
