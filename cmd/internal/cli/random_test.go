package cli

import (
	"strings"
	"testing"

	"colod/internal/test/need"
)

// TestImportLetsBothCopiesDrawAlike: a VM loses RDRAND only where it gets another source of
// entropy.
func TestImportLetsBothCopiesDrawAlike(t *testing.T) {
	need.Programs(t, "qemu-img")
	d := newImportDir(t)
	d.expect(d.sh(`echo 'cpu: Haswell' >>100.conf; import 100.conf; rm -r to`), `cpu: "Haswell,-rdrand,-rdseed"`, "virtio-rng-pci", "loses RDRAND")
	if out := d.sh(`echo 'ostype: win10' >>100.conf; import 100.conf`); !strings.Contains(out, "Haswell") || strings.Contains(out, "rdrand") || strings.Contains(out, "virtio-rng") {
		t.Errorf("Windows:\n%s", out)
	}
}

// TestRDRANDWarned: config check says what it costs, and following its advice ends the warning.
func TestRDRANDWarned(t *testing.T) {
	d := newImportDir(t)
	check := func(vm, mode string) string {
		d.write("colod.yaml", `node: a
listen: 198.51.100.1:7420
tls: {ca: ca.pem, cert: a.pem, key: a.key}
arbiter: {etcd: {endpoints: ["https://198.51.100.11:2379"], ca: etcd.pem}}
pairs:
  - name: web1
    nodes: [{name: a, address: "198.51.100.1:7420"}, {name: b, address: "198.51.100.2:7420"}]
    network: {bridge: br0, tap: vm0, mac: "52:54:00:00:00:07"}
    vm: {memory: 256M, kernel: /boot/vmlinuz, `+vm+`}
    mode: `+mode+"\n")
		return d.sh(`colod config check colod.yaml`)
	}
	d.expect(check("cpu: Haswell", "lockstep"), "colod.yaml: correct", `warning: pairs[0].vm.cpu: "Haswell" has RDRAND`, "about two checkpoints",
		`write "Haswell,-rdrand,-rdseed"`, `"-device", "virtio-rng-pci" in vm.args`)
	for vm, mode := range map[string]string{
		`cpu: "Haswell,-rdrand,-rdseed", args: ["-device", "virtio-rng-pci"]`: "lockstep", "cpu: Westmere": "lockstep", "cpu: Haswell": "epoch",
	} {
		if out := check(vm, mode); strings.Contains(out, "warning") {
			t.Errorf("%s in %s: %s", vm, mode, out)
		}
	}
}
