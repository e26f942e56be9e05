package netfilter

import (
	"reflect"
	"strings"
	"testing"

	"github.com/vishvananda/netlink"
)

// TestVLANChanges: a port loses and gets no more VLANs than it has to, in runs.
func TestVLANChanges(t *testing.T) {
	const own = 6 // PVID, untagged
	for _, c := range []struct{ have, want, lose, get []vlan }{
		{nil, nil, nil, nil},
		{[]vlan{{1, 1, own}}, []vlan{{100, 100, own}}, []vlan{{1, 1, own}}, []vlan{{100, 100, own}}},
		{[]vlan{{1, 1, own}}, []vlan{{1, 1, own}, {10, 20, 0}}, nil, []vlan{{10, 20, 0}}},
		{[]vlan{{1, 1, own}}, []vlan{{1, 4094, 0}}, nil, []vlan{{1, 4094, 0}}},
		{[]vlan{{10, 20, 0}}, []vlan{{10, 14, 0}, {15, 15, own}, {16, 18, 0}}, []vlan{{19, 20, 0}}, []vlan{{15, 15, own}}},
	} {
		lose, get := vlanChanges(c.have, c.want)
		if !reflect.DeepEqual(lose, c.lose) || !reflect.DeepEqual(get, c.get) {
			t.Errorf("from %v to %v: loses %v, gets %v; want %v, %v", c.have, c.want, lose, get, c.lose, c.get)
		}
	}
}

// TestUsableBridge: only the kernel's own bridges are used; of Open vSwitch's, whose devices the
// kernel calls so, it is said what to do.
func TestUsableBridge(t *testing.T) {
	for kind, want := range map[string]string{"bridge": "", "openvswitch": "join it to Open vSwitch with a veth pair", "team": "it is a team, not a bridge"} {
		err := usable(&netlink.GenericLink{Name: "br0", LinkType: kind})
		if want == "" && err != nil || want != "" && (err == nil || !strings.Contains(err.Error(), want)) {
			t.Errorf("%s: %v, want %q", kind, err, want)
		}
	}
}
