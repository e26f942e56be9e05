package cli

import (
	"strings"
	"testing"

	"colod/coordinator/host/preflight"
	"colod/internal/test/need"
)

// TestRestrictionsWarned: config check accepts a correct file, and names what does not work with
// it.
func TestRestrictionsWarned(t *testing.T) {
	d := newImportDir(t)
	const file = `node: a
listen: 198.51.100.1:7420
tls: {ca: ca.pem, cert: a.pem, key: a.key}
arbiter: {etcd: {endpoints: ["https://198.51.100.11:2379"], ca: etcd.pem}}
reports: {payload: PAYLOAD}
pairs:
  - name: web1
    nodes: [{name: a, address: "198.51.100.1:7420"}, {name: b, address: "198.51.100.2:7420"}]
    network: {bridge: br0, tap: vm0, mac: "52:54:00:00:00:07"}
    vm: {memory: 256M, kernel: /boot/vmlinuz, MORE}
`
	d.write("old.yaml", strings.NewReplacer("PAYLOAD", "redact", "MORE", "env: {TZ: UTC}, args: [-bios, /srv/bios.bin]").Replace(file))
	d.expect(d.sh(`colod config check old.yaml`), "old.yaml: correct",
		"warning: reports.payload: with redact, colod record is refused",
		"warning: pairs[0].vm.env: a spare host refuses VM web1 unless its spare.env has TZ",
		"warning: pairs[0].vm.args: a spare host refuses VM web1, because it names /srv/bios.bin")
	d.expect(d.sh(`colod config check old.yaml --json`), `"ok": true`, `"warnings"`, "pairs[0].vm.args")
	d.write("plain.yaml", strings.NewReplacer("PAYLOAD", "full", "MORE", "args: [-bios, /usr/share/seabios/bios.bin]").Replace(file))
	if out := d.sh(`colod config check plain.yaml`); strings.Contains(out, "warning") {
		t.Error(out)
	}
}

// TestConfiguredCDFormat: a qcow2 file in the list cdroms would reach the VM with its header.
func TestConfiguredCDFormat(t *testing.T) {
	need.Programs(t, "qemu-img", "genisoimage")
	d := newImportDir(t)
	d.sh(seed)
	check := preflight.CheckCD
	if what, cure := check(d.path + "/seed.qcow2"); !strings.Contains(what, "format qcow2") || !strings.Contains(cure, "qemu-img convert") {
		t.Errorf("%q, %q", what, cure)
	}
	if what, _ := check(d.path + "/seed.iso"); what != "" {
		t.Error(what)
	}
}
