package cloudinit

import (
	"cmp"
	"fmt"
	"maps"
	"net/netip"
	"path"
	"slices"
	"strconv"
	"strings"

	"go.yaml.in/yaml/v3"
)

// This file checks the user's file of --network-config, and finds the fixed addresses in it.
// Systems call the VM's card by one of three names: kernelName, slotName or pathName (network.go).
// A shape describes the values that a setting accepts (networkschema.go).

// networkFile is what colod knows of a network-config file.
type networkFile struct {
	text
	isDisabled bool
	skipsEmpty bool         // cloud-init ignores a key without a value, as in version 1
	names      []string     // of the VM's card, under which the file finds it
	addresses  []netip.Addr // fixed ones, of all devices
	// cardAddresses are those of the card itself, at which the VM is sure to answer.
	cardAddresses []netip.Addr
	netplanLine   int  // of a setting at which cloud-init fails on a system without netplan, or 0
	isRewritten   bool // the document was changed, so that systems without netplan can use it too
}

// With another type of subnet, cloud-init 25.1 sets no network up.
var typesOfSubnets = strings.Fields("dhcp dhcp4 dhcp6 static static6 manual loopback ipv6_slaac ipv6_dhcpv6-stateful ipv6_dhcpv6-stateless")

// parseNetworkFile refuses a file with which the new VM would have no network by mistake. The
// result's body is what belongs on the CD.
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
	if err == nil && f.isRewritten {
		var data []byte
		data, err = yaml.Marshal(root)
		f.body = string(data)
	}
	return f, err
}

func (f *networkFile) readVersion1(top fields) error {
	f.skipsEmpty = true
	if !isKind(top["config"].value, yaml.SequenceNode) {
		return f.errorAt(top["version"].line, "version 1 needs a list with the key config; ethernets belongs to version 2")
	}
	for _, item := range listItems(top["config"].value) {
		entry := readFields(item)
		kind, isCard := entry.readText("type"), false
		if entryShapes[kind] == nil {
			return f.errorAt(item.Line, "cloud-init knows no type %q; use one of %s", kind, strings.Join(slices.Sorted(maps.Keys(entryShapes)), ", "))
		}
		if err := f.checkShape("an entry of the type "+kind, field{item.Line, item}, entryShapes[kind]); err != nil {
			return err
		}
		if kind == "physical" {
			if entry.readText("mac_address") != "" {
				return f.refuseMAC(entry["mac_address"].line)
			}
			isCard = f.matchCard(entry.readText("name"), entry.readText("name"))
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
	if err := f.checkShape("a subnet", field{n.Line, n}, subnetShape); err != nil {
		return err
	}
	for _, item := range listItems(subnet["routes"].value) {
		if route := readFields(item); !route.has("network") && !route.has("destination") {
			return f.errorAt(item.Line, "this route lacks the setting network, such as network: 0.0.0.0/0")
		}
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
	var links []*yaml.Node // the places where a device names another one
	defined := map[string]bool{}
	for _, section := range top.listKeys() {
		if slices.Contains([]string{"version", "renderer", "openvswitch"}, section) {
			continue
		}
		if deviceShapes[section] == nil || !isKind(top[section].value, yaml.MappingNode) {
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
			if err := f.checkShape(name, devices[name], deviceShapes[section]); err != nil {
				return err
			}
			device := devices.readMapping(name)
			if err := f.readDevice(name, device, section == "ethernets"); err != nil {
				return err
			}
			defined[name] = true
			links = slices.Concat(links, listItems(device["interfaces"].value), listItems(device["link"].value))
		}
	}
	for _, link := range links {
		if !defined[link.Value] && !top.has("openvswitch") { // which defines ports of its own
			return f.errorAt(link.Line, "the file has no device %q; add it below ethernets, as in %[1]s: {}", link.Value)
		}
	}
	if !defined[kernelName] {
		f.renameCard(top["ethernets"].value, links)
	}
	if !top.has("renderer") {
		return nil
	}
	return f.checkShape("renderer", top["renderer"], rendererShape)
}

// renameCard gives the key eth0 to the first entry whose match fits that name. To netplan the key
// is only a label then. cloud-init's other renderers ignore the match, and take the key for the
// card's name.
func (f *networkFile) renameCard(ethernets *yaml.Node, links []*yaml.Node) {
	for i := 0; ethernets != nil && i < len(ethernets.Content); i += 2 {
		key, device := ethernets.Content[i], readFields(resolve(ethernets.Content[i+1]))
		if key.Tag != "!!str" || device.has("set-name") || !device.has("match") || !fitsName(findPattern(key.Value, device), kernelName) {
			continue
		}
		for _, link := range links {
			if link != key && link.Value == key.Value {
				link.SetString(kernelName)
			}
		}
		key.SetString(kernelName)
		f.names, f.isRewritten = append(f.names, kernelName), true
		return
	}
}

// findPattern returns the pattern of the names by which netplan may find the VM's card for an entry
// of ethernets. It returns "" if the entry is for another driver.
func findPattern(name string, device fields) string {
	switch match := device.readMapping("match"); {
	case !device.has("match"):
		return name
	case !match.has("driver") || slices.ContainsFunc(listItems(match["driver"].value), isCardDriver):
		return cmp.Or(match.readText("name"), "*")
	}
	return ""
}

func (f *networkFile) readDevice(name string, device fields, isEthernet bool) error {
	isCard := false
	if isEthernet {
		switch match := device.readMapping("match"); {
		case match.has("macaddress"):
			return f.refuseMAC(match["macaddress"].line)
		case device.has("set-name") && !device.has("match"):
			return f.errorAt(device["set-name"].line, "set-name needs a match, such as match: {name: %s}", slotName)
		}
		isCard = f.matchCard(findPattern(name, device), cmp.Or(device.readText("set-name"), name))
	}
	gateways := []string{device.readText("gateway4"), device.readText("gateway6")}
	for _, item := range listItems(device["routes"].value) {
		route := readFields(item)
		if err := f.readRoute(item.Line, route); err != nil {
			return err
		}
		if to := route.readText("to"); to == "0.0.0.0/0" || to == "::/0" {
			gateways = append(gateways, route.readText("via"))
		}
	}
	for _, item := range listItems(device["addresses"].value) {
		if isKind(item, yaml.MappingNode) && len(item.Content) > 0 { // an address with options
			item, f.netplanLine = item.Content[0], item.Line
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

// readRoute also writes the network in place of the word default. Before version 25.3, cloud-init
// fails at that word on a system without netplan.
func (f *networkFile) readRoute(line int, route fields) error {
	via := parseTarget(cmp.Or(route.readText("via"), route.readText("from")))
	switch to := route.readText("to"); {
	case to == "default" && via.IsValid():
		route["to"].value.SetString(netip.PrefixFrom(via, 0).Masked().String())
		f.isRewritten = true
	case to == "default":
		return f.errorAt(line, "this route lacks its router; add via: ADDRESS without a dash before it")
	case via.IsValid() && via.Is4() != parseTarget(to).Is4():
		return f.errorAt(line, "this route mixes IPv4 and IPv6; name a router of the same kind as %s", to)
	}
	return nil
}

func fitsName(pattern, name string) bool {
	matches, _ := path.Match(pattern, name) // a broken pattern matches nothing
	return matches
}

func isCardDriver(pattern *yaml.Node) bool { return fitsName(pattern.Value, cardDriver) }

// matchCard notes the names under which an entry finds the VM's card, and reports whether it does.
// The systems that call the card eth0 have no netplan, so for them only the entry's name counts.
func (f *networkFile) matchCard(pattern, name string) bool {
	before := len(f.names)
	for _, card := range []string{slotName, pathName} {
		if fitsName(pattern, card) {
			f.names = append(f.names, card)
		}
	}
	if name == kernelName {
		f.names = append(f.names, kernelName)
	}
	return len(f.names) > before || fitsName(pattern, kernelName)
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
	case hasKernelName && f.netplanLine > 0:
		return fmt.Sprintf("line %d of --network-config needs netplan. AlmaLinux and Alpine would have no network", f.netplanLine)
	case f.isDisabled, hasKernelName && slices.Contains(f.names, slotName):
		return ""
	case hasKernelName:
		return fmt.Sprintf("--network-config calls the card %s. Debian and Ubuntu call it %s, and would have no network", kernelName, slotName)
	}
	return fmt.Sprintf("--network-config calls the card %s. AlmaLinux and Alpine call it %s, and would have no network", f.names[0], kernelName)
}
