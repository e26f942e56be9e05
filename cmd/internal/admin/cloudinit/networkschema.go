package cloudinit

import (
	"maps"
	"net/netip"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// This file has the values that netplan 1.1 and cloud-init 25.1 accept in a network-config file.
// After one wrong value, they set no network up. netplan publishes no schema. That of cloud-init
// refuses files that work, such as one with on-link, and takes any text for an address.

// shape describes a value. It is a scalar, a list or a mapping, by the field that is set.
type shape struct {
	want     string // what a message asks for
	accepts  func(word string) bool
	item     *shape
	keys     settings
	required []string
}

type settings map[string]*shape

func scalar(want string, accepts func(string) bool) *shape {
	return &shape{want: want, accepts: accepts}
}

func oneOf(words string) *shape {
	all := strings.Fields(words)
	return scalar("one of "+strings.Join(all, ", "), func(word string) bool { return slices.Contains(all, word) })
}

func listOf(item *shape) *shape {
	return &shape{want: "a list; begin each item with a dash, or put them between [ and ]", item: item}
}

// wordsOf is a list that may also be one text with spaces between the items.
func wordsOf(item *shape) *shape {
	return &shape{want: item.want, item: item, accepts: func(words string) bool {
		return !slices.ContainsFunc(strings.Fields(words), func(word string) bool { return !item.accepts(word) })
	}}
}

// mappingOf also allows the keys in unchecked, with any value.
func mappingOf(usual, unchecked string, checked ...settings) *shape {
	s := &shape{want: "settings such as " + usual, keys: settings{}}
	for key := range strings.FieldsSeq(unchecked) {
		s.keys[key] = anything
	}
	for _, more := range checked {
		maps.Copy(s.keys, more)
	}
	return s
}

func (s *shape) require(keys ...string) *shape { s.required = keys; return s }

func addressOf(want string, isFamily func(netip.Addr) bool) *shape {
	return scalar(want, func(word string) bool {
		a, _ := netip.ParseAddr(word) // an invalid one has no family
		return isFamily(a) && a.Zone() == ""
	})
}

// parseTarget returns the address of a network that is written with or without a length.
func parseTarget(word string) netip.Addr {
	if p, err := netip.ParsePrefix(word); err == nil {
		return p.Addr()
	}
	a, _ := netip.ParseAddr(word) // the caller asks whether it is valid
	return a
}

var (
	anything = new(shape)
	anyText  = scalar("one word", func(string) bool { return true })
	anyTruth = scalar("true or false", func(word string) bool {
		return slices.Contains(strings.Fields("true false yes no on off y n"), strings.ToLower(word))
	})
	anyNumber = scalar("a number", func(word string) bool {
		_, err := strconv.ParseUint(word, 10, 32)
		return err == nil
	})
	anyAddress = addressOf("an address without a length, such as 192.0.2.1", netip.Addr.IsValid)
	anyTarget  = scalar("a network, such as 198.51.100.0/24", func(word string) bool { return parseTarget(word).IsValid() })
	anyDomain  = scalar("one domain; separate several by commas", func(word string) bool { return !strings.Contains(word, " ") })
)

// The shapes of version 2.
var (
	rendererShape = oneOf("networkd NetworkManager")
	routeShape    = mappingOf("to, via and metric", "type scope table congestion-window advertised-receive-window advertised-mss", settings{
		"to":  scalar("default, or "+anyTarget.want, func(word string) bool { return word == "default" || anyTarget.accepts(word) }),
		"via": anyAddress, "from": anyTarget, "on-link": anyTruth, "metric": anyNumber, "mtu": anyNumber,
	}).require("to")
	overridesShape = mappingOf("use-dns, use-routes and route-metric", "hostname use-domains", settings{
		"route-metric": anyNumber, "send-hostname": anyTruth, "use-dns": anyTruth, "use-hostname": anyTruth, "use-mtu": anyTruth,
		"use-ntp": anyTruth, "use-routes": anyTruth,
	})
	commonSettings = settings{
		"renderer": rendererShape, "dhcp4": anyTruth, "dhcp6": anyTruth, "dhcp-identifier": oneOf("mac duid"),
		"dhcp4-overrides": overridesShape, "dhcp6-overrides": overridesShape,
		"addresses": listOf(anything), // readDevice checks the items
		"gateway4":  addressOf("an IPv4 address without a length, such as 192.0.2.1", netip.Addr.Is4),
		"gateway6":  addressOf("an IPv6 address without a length, such as 2001:db8::1", netip.Addr.Is6),
		"routes":    listOf(routeShape),
		"nameservers": mappingOf("addresses and search", "", settings{
			"addresses": listOf(scalar("one address, such as 192.0.2.1; separate several by commas", anyAddress.accepts)), "search": listOf(anyDomain),
		}),
		"routing-policy": listOf(mappingOf("from, to and table", "table mark type-of-service", settings{"from": anyTarget, "to": anyTarget, "priority": anyNumber})),
		"mtu":            anyNumber, "ipv6-mtu": anyNumber, "macaddress": anyText, "link-local": listOf(oneOf("ipv4 ipv6")),
		"accept-ra": anyTruth, "ipv6-privacy": anyTruth, "optional": anyTruth, "critical": anyTruth, "ignore-carrier": anyTruth,
		"activation-mode": oneOf("manual off"), "ipv6-address-generation": oneOf("eui64 stable-privacy"), "optional-addresses": listOf(anyText),
		"ra-overrides": anything, "ipv6-address-token": anything, "openvswitch": anything, "networkmanager": anything, "hairpin": anything, "port-mac-learning": anything, "neigh-suppress": anything,
	}
	cardShape = mappingOf("dhcp4, addresses, routes and nameservers", `emit-lldp auth link virtual-function-count embedded-switch-mode
		delay-virtual-functions-rebind infiniband-mode receive-checksum-offload transmit-checksum-offload tcp-segmentation-offload
		tcp6-segmentation-offload generic-segmentation-offload generic-receive-offload large-receive-offload`, commonSettings, settings{
		"match": mappingOf("name and driver", "macaddress driver", settings{"name": anyText}), "set-name": anyText, "wakeonlan": anyTruth,
	})
	masterShape = mappingOf("interfaces, parameters and addresses", "parameters", commonSettings, settings{"interfaces": listOf(anyText)})
	vlanShape   = mappingOf("id, link and addresses", "", commonSettings, settings{"id": anyNumber, "link": anyText}).require("id", "link")

	// deviceShapes has the shape of a device in each section.
	deviceShapes = mappingOf("", "wifis modems tunnels vrfs nm-devices dummy-devices virtual-ethernets", settings{
		"ethernets": cardShape, "bonds": masterShape, "bridges": masterShape, "vlans": vlanShape,
	}).keys
)

// The shapes of version 1. cloud-init drops a key that it does not know.
var (
	anyMask       = scalar("a mask, such as 255.255.255.0", func(word string) bool { return anyAddress.accepts(word) || anyNumber.accepts(word) })
	routeOfSubnet = mappingOf("network, gateway and metric", "type mtu", settings{
		"network": anyTarget, "destination": anyTarget, "netmask": anyMask, "prefix": anyNumber, "gateway": anyAddress, "metric": anyNumber,
	})
	subnetShape = mappingOf("address, gateway and dns_nameservers", "type control broadcast pointopoint scope ipv4 ipv6 accept-ra", settings{
		"address": anyText, "netmask": anyMask, "prefix": anyNumber, "gateway": anyAddress, "metric": anyNumber, "mtu": anyNumber,
		"dns_nameservers": wordsOf(anyAddress), "dns_search": wordsOf(anyDomain), "routes": listOf(routeOfSubnet),
	})

	// entryShapes has the shape of an entry of each type.
	entryShapes = mappingOf("", "bond bridge vlan infiniband loopback", settings{
		"physical": mappingOf("name, subnets and mtu", "type id mac_address mtu accept-ra wakeonlan params optional keep_configuration", settings{
			"name": anyText, "subnets": listOf(anything), // readSubnet checks the items
		}).require("name"),
		"nameserver": mappingOf("address and search", "type interface", settings{"address": wordsOf(anyAddress), "search": wordsOf(anyDomain)}).require("address"),
		"route":      routeOfSubnet,
	}).keys
)

// checkShape refuses the value of the key name unless it has the shape s.
func (f *networkFile) checkShape(name string, at field, s *shape) error {
	switch n := at.value; {
	case s == anything, n.Tag == "!!null" && n.Value == "" && f.skipsEmpty:
		return nil
	case n.Kind == yaml.ScalarNode && n.Tag != "!!null" && s.accepts != nil && s.accepts(n.Value):
		return nil
	case n.Kind == yaml.SequenceNode && s.item != nil:
		for _, item := range listItems(n) {
			if err := f.checkShape("an item of "+name, field{item.Line, item}, s.item); err != nil {
				return err
			}
		}
		return nil
	case n.Kind != yaml.MappingNode || s.keys == nil:
		return f.errorAt(at.line, "%s needs %s", name, s.want)
	}
	all := readFields(at.value)
	for _, key := range all.listKeys() {
		value, isKnown := s.keys[key]
		if !isKnown {
			return f.errorAt(all[key].line, "%s has no setting %q; it takes %s", name, key, s.want)
		}
		if err := f.checkShape(key, all[key], value); err != nil {
			return err
		}
	}
	for _, key := range s.required {
		if !all.has(key) {
			return f.errorAt(at.line, "%s lacks the setting %s; in a list, only the first setting of an item has a dash", name, key)
		}
	}
	return nil
}
