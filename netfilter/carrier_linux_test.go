package netfilter

import (
	"testing"

	"github.com/vishvananda/netlink"
	"golang.org/x/sys/unix"
)

// TestWay: which devices lead out of a host, of every kind that a bridge can have.
func TestWay(t *testing.T) {
	var all []netlink.Link
	add := func(l netlink.Link, name string, master, below int, up bool) int {
		a := l.Attrs()
		a.Index, a.Name, a.MasterIndex, a.ParentIndex, a.RawFlags = len(all)+1, name, master, below, unix.IFF_UP
		if a.NetNsID == 0 {
			a.NetNsID = -1
		}
		if up {
			a.RawFlags |= unix.IFF_LOWER_UP
		}
		all = append(all, l)
		return a.Index
	}
	far := netlink.LinkAttrs{NetNsID: 3}
	eth0 := add(&netlink.Device{}, "eth0", 0, 0, false)
	eth1 := add(&netlink.Device{}, "eth1", 0, 0, true)
	bond := add(&netlink.Bond{}, "bond0", 0, 0, true)
	lan := add(&netlink.Bridge{}, "lan", 0, 0, true)
	add(&netlink.Device{}, "eth2", lan, 0, true)
	add(&netlink.Tuntap{}, "other", lan, 0, true)
	vms := add(&netlink.Bridge{}, "guests", 0, 0, true)
	add(&netlink.Tuntap{}, "tap1", vms, 0, true)
	ovs := add(&netlink.GenericLink{LinkType: openVSwitch}, "ovs-system", 0, 0, true)
	// The ends of a veth pair that leads into another bridge of the host: the second one comes
	// right after the first.
	pair := func(name string, master int) int {
		i := len(all) + 1
		add(&netlink.Veth{}, name, 0, i+1, true)
		add(&netlink.Veth{}, name+"-far", master, i, true)
		return i
	}
	for _, c := range []struct {
		name string
		link int
		rank rank
		up   bool
	}{
		{"network card without a cable", eth0, outside, false},
		{"network card", eth1, outside, true},
		{"bond", bond, outside, true},
		{"VLAN on a card without a cable", add(&netlink.Vlan{}, "eth0.7", 0, eth0, true), outside, false},
		{"VLAN on a bond", add(&netlink.Vlan{}, "bond0.7", 0, bond, true), outside, true},
		{"VLAN on a bridge with a card", add(&netlink.Vlan{}, "lan.7", 0, lan, true), outside, true},
		{"VLAN on a bridge of guests", add(&netlink.Vlan{}, "guests.7", 0, vms, true), inside, true},
		{"tunnel", add(&netlink.Vxlan{}, "vxlan0", 0, 0, true), outside, true},
		{"tap", add(&netlink.Tuntap{}, "tap0", 0, 0, true), inside, true},
		{"container", add(&netlink.Veth{LinkAttrs: far}, "veth0", 0, 2, true), perhaps, true},
		{"veth pair to Open vSwitch", pair("to-ovs", ovs), outside, true},
		{"veth pair to a bridge with a card", pair("to-lan", lan), outside, true},
		{"firewall's bridge of another guest", pair("fwpr1", vms), inside, true},
		{"veth pair that ends on the host", pair("here", 0), inside, true},
		{"colod's port", add(&netlink.Veth{Alias: madeAlias("guest1")}, "vm0upbr", 0, 0, true), inside, true},
	} {
		if r, up := way(all, all[c.link-1], 0); r != c.rank || r != inside && up != c.up {
			t.Errorf("%s: rank %d, carrier %t, want %d, %t", c.name, r, up, c.rank, c.up)
		}
	}
}
