package hostnet

import (
	"testing"

	"github.com/vishvananda/netlink"
)

func TestFindBelow(t *testing.T) {
	devices := []struct {
		name, kind     string
		master, parent int
		want           string
	}{
		1: {"eth0", "device", 2, 0, ""},
		2: {"bond0", "bond", 3, 0, "bond0"},
		3: {"vmbr0", "bridge", 0, 0, "bond0"},
		4: {"vmbr0.7", "vlan", 0, 3, "bond0"},
		5: {"vmbr1", "bridge", 0, 0, ""},
		6: {"fwpr", "veth", 5, 7, ""},
		7: {"fwln", "veth", 3, 6, ""},
	}[1:]
	var links []netlink.Link
	for i, d := range devices {
		links = append(links, &netlink.GenericLink{LinkType: d.kind, Index: i + 1, Name: d.name, MasterIndex: d.master, ParentIndex: d.parent, NetNsID: -1})
	}
	for i, d := range devices {
		if got := findBelow(links, i+1); got != d.want {
			t.Errorf("%s: %q, want %q", d.name, got, d.want)
		}
	}
}
