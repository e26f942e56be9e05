package hostnet

import (
	"net"
	"slices"
	"time"

	"github.com/vishvananda/netlink"
)

// This file finds the bond that carries an address of this host.

// BondTimeout is a heartbeat timeout that outlasts a pulled cable. Gigabit copper reports the loss
// after up to 750 ms (IEEE 802.3, clause 40, maxwait_timer), and the bond looks every 100 ms.
const BondTimeout = 1500 * time.Millisecond

// BondCure is for hosts whose timeout is shorter.
const BondCure = "set heartbeat.timeout to 1.5s on both hosts and restart colod, or give each host a second network under paths"

// FindBond returns the name of the bond below an address, which may have a port; "" if none is
// found.
func FindBond(address string) string {
	if host, _, err := net.SplitHostPort(address); err == nil {
		address = host
	}
	ips, _ := net.LookupIP(address)
	own, _ := netlink.AddrList(nil, netlink.FAMILY_ALL)
	links, _ := netlink.LinkList()
	for _, a := range own {
		if slices.ContainsFunc(ips, a.IP.Equal) {
			return findBelow(links, a.LinkIndex)
		}
	}
	return ""
}

// findBelow follows bridges and VLANs down from a device. Linux allows no loop of them.
func findBelow(links []netlink.Link, index int) (name string) {
	for _, l := range links {
		switch a := l.Attrs(); {
		case name != "":
		case a.Index == index && (l.Type() == "bond" || l.Type() == "team"):
			name = a.Name
		case a.Index == index && l.Type() == "vlan" && a.NetNsID < 0:
			name = findBelow(links, a.ParentIndex)
		case a.MasterIndex == index:
			name = findBelow(links, a.Index)
		}
	}
	return name
}
