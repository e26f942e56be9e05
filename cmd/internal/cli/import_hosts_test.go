package cli

import (
	"strings"
	"testing"

	"colod/coordinator/api"
	"colod/internal/test/need"
)

// TestImportFindsTheHosts: before the first VM, the hosts are this one and the one connected to
// it.
func TestImportFindsTheHosts(t *testing.T) {
	need.Programs(t, "qemu-img")
	d := newImportDir(t)
	head, _, _ := strings.Cut(rightConfig, "pairs:")
	d.write("colod.yaml", head+"spare: {bridge: br0}\npairs: []\n")
	host := func(name, address string, up bool) api.ClusterNode {
		return api.ClusterNode{Up: up, Name: name, Address: address}
	}
	a, b, c := host("a", "198.51.100.1:7420", true), host("b", "198.51.100.2:7420", true), host("c", "198.51.100.3:7420", true)
	off := host("c", c.Address, false)
	command := func(self string, hosts ...api.ClusterNode) string {
		return "colod import data.raw --check --to to --config colod.yaml --socket " + serveAnswer(t, api.Cluster{Node: self, Nodes: hosts})
	}
	entry := d.sh(command("a", b, off, a))
	if first, second := strings.Index(entry, a.Address), strings.Index(entry, b.Address); first < 0 || second < first || strings.Contains(entry, c.Address) {
		t.Errorf("want nodes a and b in this order:\n%s", entry)
	}
	if entry := d.sh(command("a", a, b) + " --node a=198.51.100.1 --node c=198.51.100.3"); !strings.Contains(entry, c.Address) || strings.Contains(entry, b.Address) {
		t.Errorf("--node does not win:\n%s", entry)
	}
	for _, unclear := range []string{command("a", a, off), command("a", a, b, c), command("b", a, b)} {
		d.refuses(unclear, "which two hosts run the VM?")
	}
}
