package proxy

import (
	"net/netip"
	"slices"
	"testing"
)

// TestListIPs: the list has the lowest addresses, each once, however many the VM claims.
func TestListIPs(t *testing.T) {
	var a addresses
	a.init()
	var all []netip.Addr
	for i := range 100 {
		all = append(all, netip.AddrFrom4([4]byte{192, 0, 2, byte(i)}))
		for _, vlan := range []tags{{}, {0x81, 0, 0, 5}} {
			a.applyChange(addressChange{vlan: vlan, ip: all[i].As16(), claimed: true})
		}
	}
	if got := a.listIPs(); !slices.Equal(got, all[:maxListed]) {
		t.Errorf("listed: %v", got)
	}
}
