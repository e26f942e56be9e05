package cloudinit

import (
	"encoding/json"
	"maps"
	"net/netip"
)

// A new VM's one card is in PCI slot 3. Systems call it eth0 or ens3, and enp0s3 if they know no
// number of the slot. Cards that are added later have higher slots, and so other names.
const (
	kernelName, slotName, pathName = "eth0", "ens3", "enp0s3"
	cardDriver                     = "virtio_net"
)

// formatNetwork returns network-config in version 2. Without addresses it asks for DHCP.
//
// It names no MAC address, because a restored copy has another one. Only netplan can match a card
// by anything else: cloud-init's other renderers take the entry's key for the card's name. So there
// is an entry for each name, and the system skips the one whose card it does not find.
func formatNetwork(addresses []fixedAddress, nameServers []netip.Addr) []byte {
	type object = map[string]any
	card := object{}
	if len(addresses) == 0 {
		// netplan's default identifier comes from the disk, so a copy would get the original's
		// lease.
		card = object{"dhcp4": true, "dhcp-identifier": "mac"}
	}
	var prefixes []netip.Prefix
	var routes, otherRoutes []object
	for _, a := range addresses {
		prefixes = append(prefixes, a.Prefix)
		card["addresses"] = prefixes
		if !a.gateway.IsValid() {
			continue
		}
		// gateway6 is deprecated, but all renderers take it. Of a route to ::/0, cloud-init 22.4
		// makes one to ::/64, and for ifupdown it adds the route before the address.
		if a.gateway.Is6() && !a.hasRemoteGateway() {
			card["gateway6"] = a.gateway
			continue
		}
		route := object{"to": netip.PrefixFrom(a.gateway, 0).Masked(), "via": a.gateway}
		if a.hasRemoteGateway() {
			route["on-link"] = true
		}
		other := maps.Clone(route)
		// netplan warns of two default routes with one metric. With a metric for IPv6 beside an
		// IPv4 address, the NetworkManager renderer of cloud-init 25.1 crashes.
		if a.gateway.Is4() {
			other["metric"] = 1
		}
		routes, otherRoutes = append(routes, route), append(otherRoutes, other)
	}
	if len(nameServers) > 0 {
		card["nameservers"] = object{"addresses": nameServers}
	}
	bySlot := maps.Clone(card)
	bySlot["match"] = object{"name": "en*s3"}
	if len(routes) > 0 {
		card["routes"], bySlot["routes"] = routes, otherRoutes
	}
	// JSON is YAML, and these values are only texts and numbers.
	data, _ := json.Marshal(object{"version": 2, "ethernets": object{kernelName: card, slotName: bySlot}})
	return data
}
