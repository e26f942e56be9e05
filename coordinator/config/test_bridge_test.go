package config

import (
	"fmt"
	"strings"
	"testing"

	"colod/internal/hardware"
	"colod/internal/test/must"
)

// describeTwins is a file with two VMs that have one MAC address, on these bridges.
func describeTwins(first, second string) []byte {
	text := "node: a\nlisten: 192.0.2.1:7420\ntls: {ca: /ca.pem, cert: /a.pem, key: /a.key}\narbiter: {file: {path: /arbiter, shared: true}}\npairs:\n"
	for i, bridge := range []string{first, second} {
		text += fmt.Sprintf(`  - name: vm%d
    nodes: [{name: a, address: "192.0.2.1:7420"}, {name: b, address: "192.0.2.2:7420"}]
    vm: {memory: 64M, kernel: /kernel}
    network: {bridge: %s, tap: vm%[1]d, mac: "52:54:00:00:00:01"}
`, i, bridge)
	}
	return []byte(text)
}

// TestMACOnTestBridge: only the bridge that leads nowhere may repeat the address of another VM.
func TestMACOnTestBridge(t *testing.T) {
	const test = hardware.TestBridge
	for bridges, isAccepted := range map[[2]string]bool{{"br0", test}: true, {test, "br0"}: true, {"br0", "br1"}: false, {test, test}: false} {
		_, err := Parse("colod.yaml", describeTwins(bridges[0], bridges[1]))
		if isAccepted && err != nil || !isAccepted && (err == nil || !strings.Contains(err.Error(), "is also used by")) {
			t.Errorf("%q: %v", bridges, err)
		}
	}
}

// TestSpareKeepsTestBridge: a third host does not put a restored copy on the original's network.
func TestSpareKeepsTestBridge(t *testing.T) {
	cfg, err := Parse("colod.yaml", []byte(strings.Replace(string(describeTwins("br0", hardware.TestBridge)), ":01", ":02", 1)))
	must.OK(t, err)
	for i, want := range []string{"br7", hardware.TestBridge} {
		told, err := EncodePair(&cfg.Pairs[i])
		must.OK(t, err)
		if p, err := DecodePair("the registry", told, "br7", "colod1"); err != nil || p.Network.Bridge != want {
			t.Errorf("%+v, %v; want %s", p, err, want)
		}
	}
}
