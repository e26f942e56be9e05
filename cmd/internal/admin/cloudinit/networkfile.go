package cloudinit

import (
	"cmp"
	"fmt"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// networkFile is what colod knows of a network-config file.
type networkFile struct {
	text
	isDisabled bool
	names      []string     // of the VM's card, under which the file finds it
	addresses  []netip.Addr // fixed ones, of all devices
	// cardAddresses are those of the card itself, at which the VM is sure to answer.
	cardAddresses []netip.Addr
}

// The keys that cloud-init 25.1 and netplan 1.1 know. With another one, they set no network up.
var (
	typesOfVersion1 = strings.Fields("physical bond bridge vlan infiniband loopback nameserver route")
	typesOfSubnets  = strings.Fields("dhcp dhcp4 dhcp6 static static6 manual loopback ipv6_slaac ipv6_dhcpv6-stateful ipv6_dhcpv6-stateless")
	deviceSections  = strings.Fields("ethernets bonds bridges vlans wifis modems tunnels vrfs nm-devices dummy-devices virtual-ethernets")
	keysOfEthernets = strings.Fields(`match set-name renderer addresses gateway4 gateway6 nameservers routes routing-policy
		dhcp4 dhcp6 dhcp-identifier dhcp4-overrides dhcp6-overrides accept-ra ra-overrides link-local macaddress mtu
		ipv6-address-generation ipv6-address-token ipv6-privacy ipv6-mtu optional optional-addresses critical ignore-carrier
		activation-mode wakeonlan emit-lldp auth openvswitch networkmanager hairpin port-mac-learning neigh-suppress
		link virtual-function-count embedded-switch-mode delay-virtual-functions-rebind infiniband-mode
		receive-checksum-offload transmit-checksum-offload tcp-segmentation-offload tcp6-segmentation-offload
		generic-segmentation-offload generic-receive-offload large-receive-offload`)
)

// parseNetworkFile refuses a file with which the new VM would have no network by mistake.
func parseNetworkFile(body string) (*networkFile, error) {
	f := &networkFile{body: body}
	root, err := parseYAML(f.text)
	if err != nil {
		return nil, err
	}
	top := readFields(root)
	if top.has("network") {
		top = top.readMapping("network")
	}
	if f.isDisabled = top.readText("config") == "disabled"; f.isDisabled {
		return f, nil
	}
	switch version := top["version"]; {
	case version.value == nil:
		return nil, f.errorAt(f.findFirstLine(), "cloud-init needs version: 1 or version: 2 beside the settings, or config: disabled")
	case version.value.Tag == "!!int" && version.value.Value == "1":
		err = f.readVersion1(top)
	case version.value.Tag == "!!int" && version.value.Value == "2":
		err = f.readVersion2(top)
	default:
		return nil, f.errorAt(version.line, "cloud-init knows the versions 1 and 2; write one of them, without quotes")
	}
	if err == nil && len(f.names) == 0 {
		line := cmp.Or(top["ethernets"].line, top["config"].line, top["version"].line)
		err = f.errorAt(line, "no entry is for the VM's card; call it %s for Debian and Ubuntu, or %s for AlmaLinux and Alpine", slotName, kernelName)
	}
	return f, err
}

func (f *networkFile) readVersion1(top fields) error {
	if !isKind(top["config"].value, yaml.SequenceNode) {
		return f.errorAt(top["version"].line, "version 1 needs a list with the key config; ethernets belongs to version 2")
	}
	for _, item := range listItems(top["config"].value) {
		entry := readFields(item)
		kind, isCard := entry.readText("type"), false
		if !slices.Contains(typesOfVersion1, kind) {
			return f.errorAt(item.Line, "cloud-init knows no type %q; use one of %s", kind, strings.Join(typesOfVersion1, ", "))
		}
		if kind == "physical" {
			if entry.readText("mac_address") != "" {
				return f.refuseMAC(entry["mac_address"].line)
			}
			isCard = f.matchCard(entry.readText("name"))
		}
		for _, item := range listItems(entry["subnets"].value) {
			if err := f.readSubnet(item, isCard, kind == "loopback"); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *networkFile) readSubnet(n *yaml.Node, isCard, isLoopback bool) error {
	subnet := readFields(n)
	kind := subnet.readText("type")
	if !slices.Contains(typesOfSubnets, kind) {
		return f.errorAt(n.Line, "cloud-init knows no subnet of the type %q; use dhcp4, dhcp6, static or static6", kind)
	}
	if isLoopback || !strings.HasPrefix(kind, "static") {
		return nil
	}
	address := subnet.readText("address")
	if !strings.Contains(address, "/") {
		length := "24" // cloud-init's default
		if strings.Contains(address, ":") {
			length = "64"
		}
		address += "/" + cmp.Or(subnet.readText("prefix"), measureMask(subnet.readText("netmask")), length)
	}
	return f.addAddress(cmp.Or(subnet["address"].line, n.Line), address, isCard, []string{subnet.readText("gateway")})
}

// measureMask returns the length of a mask such as 255.255.255.0. Any other word is its own length.
func measureMask(word string) string {
	mask, err := netip.ParseAddr(word)
	if err != nil {
		return word
	}
	return strconv.Itoa(strings.Count(fmt.Sprintf("%b", mask.AsSlice()), "1"))
}

func (f *networkFile) readVersion2(top fields) error {
	for _, section := range top.listKeys() {
		if slices.Contains([]string{"version", "renderer", "openvswitch"}, section) {
			continue
		}
		if !slices.Contains(deviceSections, section) || !isKind(top[section].value, yaml.MappingNode) {
			return f.errorAt(top[section].line, "version 2 has no such section %q; list the card by its name below ethernets", section)
		}
		devices := top.readMapping(section)
		for _, name := range devices.listKeys() {
			if name == "renderer" {
				continue
			}
			if !isKind(devices[name].value, yaml.MappingNode) {
				return f.errorAt(devices[name].line, "%q needs settings that are indented below it, such as dhcp4: true", name)
			}
			if err := f.readDevice(name, devices.readMapping(name), section == "ethernets"); err != nil {
				return err
			}
		}
	}
	return nil
}

func (f *networkFile) readDevice(name string, device fields, isEthernet bool) error {
	match, isCard := device.readMapping("match"), false
	if isEthernet {
		for _, key := range device.listKeys() {
			if !slices.Contains(keysOfEthernets, key) {
				return f.errorAt(device[key].line, "a card has no setting %q; the usual ones are dhcp4, addresses, routes and nameservers", key)
			}
		}
		switch {
		case match.has("macaddress"):
			return f.refuseMAC(match["macaddress"].line)
		case !device.has("match"):
			isCard = f.matchCard(name)
		case !match.has("driver") || slices.ContainsFunc(listItems(match["driver"].value), isCardDriver):
			isCard = f.matchCard(cmp.Or(match.readText("name"), "*"))
		}
	}
	for _, key := range []string{"addresses", "routes"} {
		if device.has(key) && !isKind(device[key].value, yaml.SequenceNode) {
			return f.errorAt(device[key].line, "%s needs a list; begin each item with a dash, or put them between [ and ]", key)
		}
	}
	gateways := []string{device.readText("gateway4"), device.readText("gateway6")}
	for _, route := range listItems(device["routes"].value) {
		if route := readFields(route); slices.Contains([]string{"default", "0.0.0.0/0", "::/0"}, route.readText("to")) {
			gateways = append(gateways, route.readText("via"))
		}
	}
	for _, item := range listItems(device["addresses"].value) {
		if isKind(item, yaml.MappingNode) && len(item.Content) > 0 { // an address with options
			item = item.Content[0]
		}
		if name == "lo" {
			continue
		}
		if err := f.addAddress(item.Line, item.Value, isCard, gateways); err != nil {
			return err
		}
	}
	return nil
}

func isCardDriver(pattern *yaml.Node) bool {
	matches, _ := path.Match(pattern.Value, cardDriver) // a broken pattern matches nothing
	return matches
}

// matchCard notes the names of the VM's card that fit a pattern, and reports whether there is one.
func (f *networkFile) matchCard(pattern string) (found bool) {
	for _, name := range []string{kernelName, slotName, pathName} {
		if matches, _ := path.Match(pattern, name); matches {
			f.names, found = append(f.names, name), true
		}
	}
	return found
}

func (f *networkFile) refuseMAC(line int) error {
	return f.errorAt(line, "colod chooses the card's MAC address, and a restored copy gets another; delete this match, "+
		"and call the card %s for Debian and Ubuntu, or %s for AlmaLinux and Alpine", slotName, kernelName)
}

func (f *networkFile) addAddress(line int, word string, isCard bool, gateways []string) error {
	p, err := netip.ParsePrefix(word)
	if err != nil {
		return f.errorAt(line, "%q is no address with the length of its prefix, such as 192.0.2.10/24", word)
	}
	if err := checkUnicast(p.Addr(), p); err != nil {
		return f.errorAt(line, "%s: %v; choose a free address of the network", p, err)
	}
	for _, word := range gateways {
		if gateway, _ := netip.ParseAddr(word); gateway == p.Addr() {
			return f.errorAt(line, "%s is the router's own address; choose a free address of the network", p)
		}
	}
	f.addresses = append(f.addresses, p.Addr())
	if isCard {
		f.cardAddresses = append(f.cardAddresses, p.Addr())
	}
	return nil
}

// describeDoubt returns a note if only some systems find the VM's card under the file's names.
func (f *networkFile) describeDoubt() string {
	switch hasKernelName := slices.Contains(f.names, kernelName); {
	case f.isDisabled, hasKernelName && slices.Contains(f.names, slotName):
		return ""
	case hasKernelName:
		return fmt.Sprintf("--network-config calls the card %s. Debian and Ubuntu call it %s, and would have no network", kernelName, slotName)
	}
	return fmt.Sprintf("--network-config calls the card %s. AlmaLinux and Alpine call it %s, and would have no network", f.names[0], kernelName)
}
