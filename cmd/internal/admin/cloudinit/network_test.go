package cloudinit

import (
	"bytes"
	"fmt"
	"strings"
	"testing"

	"colod/internal/test/must"
)

// TestAddresses has a part of the refusal, or of the settings for each of the card's two names.
func TestAddresses(t *testing.T) {
	for _, c := range []struct{ addresses, gateways, dns, refusal, settings string }{
		{settings: `"dhcp4":true`},
		{addresses: "192.0.2.7/24", gateways: "192.0.2.1", settings: `"to":"0.0.0.0/0","via":"192.0.2.1"`},
		{addresses: "192.0.2.7/32", gateways: "198.51.100.1", settings: `"on-link":true`},
		{addresses: "2001:db8::7/64 192.0.2.7/24", settings: `"addresses":["192.0.2.7/24","2001:db8::7/64"]`},
		{addresses: "192.0.2.7/24 2001:db8::7/64", gateways: "fe80::1 192.0.2.1", settings: `"gateway6":"fe80::1"`},
		{addresses: "2001:db8::7/64", gateways: "2001:db8:1::1", settings: `[{"on-link":true,"to":"::/0"`},
		{addresses: "192.0.2.7/24 2001:db8::7/64", gateways: "fe80::1 192.0.2.1", settings: `"nameservers":{"addresses":["192.0.2.1"]}`},
		{addresses: "192.0.2.7/24", gateways: "192.0.2.1", dns: "192.0.2.53", settings: `"nameservers":{"addresses":["192.0.2.53"]}`},
		{addresses: "192.0.2.0/31", gateways: "192.0.2.1", settings: `"192.0.2.0/31"`},
		{addresses: "198.18.0.255/23", settings: `"198.18.0.255/23"`},

		{addresses: "192.0.2.7", refusal: "length of its prefix"},
		{addresses: "192.0.2.7/0", refusal: "length of its prefix"},
		{addresses: "192.0.2.7/24 192.0.2.8/24", refusal: "already gets the IPv4 address 192.0.2.7/24"},
		{addresses: "192.0.2.1/24", gateways: "192.0.2.1", refusal: "router's own"},
		{addresses: "192.0.2.0/24", refusal: "network itself"},
		{addresses: "2001:db8::/64", refusal: "network itself"},
		{addresses: "0.0.0.0/32", refusal: "network itself"},
		{addresses: "192.0.2.127/25", refusal: "broadcast"},
		{addresses: "255.255.255.255/32", refusal: "broadcast"},
		{addresses: "224.0.0.5/24", refusal: "multicast"},
		{addresses: "::1/128", refusal: "loopback"},
		{addresses: "::ffff:192.0.2.7/120", refusal: "form of IPv6"},
		{addresses: "192.0.2.7/24", gateways: "2001:db8::1", refusal: "same kind"},
		{addresses: "192.0.2.7/24", gateways: "192.0.2.1/24", refusal: "only the router's address"},
		{addresses: "192.0.2.7/24", gateways: "192.0.2.255", refusal: "--gateway 192.0.2.255: this is the broadcast"},
		{addresses: "192.0.2.7/24", gateways: "192.0.2.1 192.0.2.2", refusal: "name only one"},
		{addresses: "192.0.2.7/24", dns: "example.org", refusal: "--dns example.org"},
	} {
		s, err := Read(Options{
			KeyFiles: []string{writeFile(t, key)}, Addresses: strings.Fields(c.addresses), Gateways: strings.Fields(c.gateways), DNS: strings.Fields(c.dns),
		})
		if (err == nil) != (c.refusal == "") || err != nil && !strings.Contains(err.Error(), c.refusal) {
			t.Errorf("%+v: %v", c, err)
		}
		if err != nil {
			continue
		}
		if strings.Count(string(s.network), c.settings) != 2 || (len(s.Notes) > 0) != strings.Contains(c.settings, "on-link") {
			t.Errorf("%+v: %s, %q", c, s.network, s.Notes)
		}
		// The check of a user's file refuses a MAC address, and doubts a card with only one name.
		if f, err := parseNetworkFile(string(s.network)); err != nil || f.describeDoubt() != "" {
			t.Errorf("%+v: %v in %s", c, err, s.network)
		}
	}
}

const (
	version1 = "version: 1\nconfig:\n  - type: physical\n    name: ens3\n"
	version2 = "version: 2\nethernets:\n  ens3:\n"
	static   = "    subnets:\n      - type: static\n        address: "
)

// networkCases have a part of the refusal, or of the address for the login with the notes.
var networkCases = []struct{ text, want string }{
	{"config: disabled\n", "good: invalid IP []"},
	{"network: {config: disabled}\n", "good"},
	{version1 + static + "192.0.2.7\n        netmask: 255.255.255.0\n  - {type: nameserver, address: [192.0.2.1]}\n", "good: 192.0.2.7"},
	{version1 + static + "192.0.2.7/24\n        dns_search:\n", "good"},
	{version2 + "    dhcp4: yes\n", "good: invalid IP [--network-config calls the card ens3. AlmaLinux"},
	{"version: 2\nethernets: {eth0: {dhcp4: true}}\n", "Debian and Ubuntu call it ens3"},
	{"network:\n  version: 2\n  ethernets:\n    eth0: {match: {name: 'e*'}, addresses: [192.0.2.7/24: {label: a}]}\n", "good: 192.0.2.7 [line 4 of --network-config needs netplan"},
	{"version: 2\nethernets:\n  lan: {match: {name: 'e*'}, set-name: lan, dhcp4: true}\n", "AlmaLinux and Alpine call it eth0"},
	{"version: 2\nethernets:\n  lan: {match: {name: 'e*'}, set-name: eth0, dhcp4: true}\n", "good: invalid IP []"},
	{version2 + "    gateway4: 192.0.2.1\n    mtu: 1400\n    nameservers: {addresses: [192.0.2.1, '2001:db8::1'], search: [example.org]}\n", "good"},
	{version2 + "    routes: [{to: 0.0.0.0/0, via: 192.0.2.1, on-link: true, metric: 5}, {to: 198.51.100.7}]\n", "good"},
	{version2 + "    {}\nbonds: {b: {interfaces: [ens3], parameters: {mii-monitor-interval: 100}}}\nvlans: {v: {id: 5, link: b}}\n", "good"},
	{version1 + static + "192.0.2.7/24\n        dns_nameservers: 192.0.2.1 192.0.2.2\n        routes: [{network: 0.0.0.0/0, gateway: 192.0.2.1}]\n", "good"},
	{"version: 2\nethernets:\n  eth0: {match: {driver: virtio*}}\n  ens16: {addresses: [192.0.2.7/24]}\n", "good: invalid IP"},
	{version2 + "    macaddress: 52:54:00:aa:bb:cc\n  lo: {addresses: [127.0.0.1/8]}\n", "good"},

	{"", "needs version"},
	{head + "packages: [nginx]\n", "needs version"},
	{"network:\nversion: 2\n", "needs version"},
	{"version: '2'\n", "without quotes"},
	{"version: 3\n", "versions 1 and 2"},
	{version2 + "\tdhcp4: true\n", "line 4: YAML takes no tab"},
	{"version: 1\nethernets: {}\n", "version 1 needs a list"},
	{"version: 2\nconfig: []\n", `line 2: version 2 has no such section "config"`},
	{version2 + "  dhcp4: true\n", `line 3: "ens3" needs settings`},
	{version2 + "    gateway: 192.0.2.1\n", `line 4: ens3 has no setting "gateway"`},
	{version2 + "    nameservers: [192.0.2.1]\n", "line 4: nameservers needs settings such as addresses"},
	{version2 + "    nameservers:\n      addresses: 192.0.2.1\n", "line 5: addresses needs a list"},
	{version2 + "    nameservers: {addresses: [192.0.2.1 192.0.2.2]}\n", "line 4: an item of addresses needs one address"},
	{version2 + "    nameservers: {address: [192.0.2.1]}\n", `line 4: nameservers has no setting "address"`},
	{version2 + "    nameservers: {search: example.org}\n", "line 4: search needs a list"},
	{version2 + "    gateway4: 192.0.2.1/24\n", "line 4: gateway4 needs an IPv4 address without a length"},
	{version2 + "    gateway4: [192.0.2.1]\n", "line 4: gateway4 needs"},
	{version2 + "    gateway4:\n", "line 4: gateway4 needs"},
	{version2 + "    gateway6: 192.0.2.1\n", "line 4: gateway6 needs an IPv6 address"},
	{version2 + "    routes:\n      - to: default\n      - via: 192.0.2.1\n", "line 6: an item of routes lacks the setting to"},
	{version2 + "    routes: [{to: default, gateway: 192.0.2.1}]\n", `line 4: an item of routes has no setting "gateway"`},
	{version2 + "    routes: [{to: default}]\n", "line 4: this route lacks its router"},
	{version2 + "    routes: [{to: '::/0', via: 192.0.2.1}]\n", "line 4: this route mixes"},
	{version2 + "    dhcp4: none\n", "line 4: dhcp4 needs true or false"},
	{version2 + "    mtu: 1500 bytes\n", "line 4: mtu needs a number"},
	{version2 + "    set-name: lan\n", "line 4: set-name needs a match"},
	{version2 + "    match: ens3\n", "line 4: match needs settings"},
	{version2 + "    dhcp4: true\nrenderer: systemd\n", "line 5: renderer needs one of"},
	{version2 + "    {}\nvlans:\n  v: {link: ens3}\n", "line 6: v lacks the setting id"},
	{version2 + "    {}\nbridges:\n  b: {interfaces: [ens4]}\n", `line 6: the file has no device "ens4"`},
	{version1 + static + "192.0.2.7/24\n        gateway: 192.0.2.1/24\n", "line 8: gateway needs an address without a length"},
	{version1 + static + "192.0.2.7/24\n        gateway4: 192.0.2.1\n", `line 8: a subnet has no setting "gateway4"`},
	{version1 + static + "192.0.2.7/24\n        routes: [{gateway: 192.0.2.1}]\n", "line 8: this route lacks the setting network"},
	{version1 + "    subnet: [{type: dhcp}]\n", `line 5: an entry of the type physical has no setting "subnet"`},
	{version1 + "  - {type: nameserver, address: '192.0.2.1, 192.0.2.2'}\n", "line 5: address needs"},
	{version2 + "    addresses: 192.0.2.7/24\n", "line 4: addresses needs a list"},
	{version2 + "    addresses: [192.0.2.7]\n", "line 4: \"192.0.2.7\" is no address with the length"},
	{version2 + "    addresses: [192.0.2.1/24]\n    routes: [{to: default, via: 192.0.2.1}]\n", "router's own"},
	{version2 + "    match:\n      macaddress: 52:54:00:aa:bb:cc\n", "line 5: colod chooses the card's MAC address"},
	{version1 + "    mac_address: 52:54:00:aa:bb:cc\n", "line 5: colod chooses the card's MAC address"},
	{version1 + static + "192.0.2.127\n        netmask: 255.255.255.128\n", "line 7: 192.0.2.127/25: this is the broadcast"},
	{version1 + "    subnets: [{type: fixed}]\n", `no subnet of the type "fixed"`},
	{"version: 1\nconfig: [{type: ethernet}]\n", `no type "ethernet"`},
	{"version: 2\nethernets: {enp1s0: {dhcp4: true}}\n", "line 2: no entry is for the VM's card"},
	{version2 + "    match: {driver: e1000}\n", "no entry is for the VM's card"},
}

func TestNetworkFiles(t *testing.T) {
	for _, c := range networkCases {
		s, err := Read(Options{NetworkFile: writeFile(t, c.text)})
		got := fmt.Sprint(err)
		if err == nil {
			got = fmt.Sprint("good: ", s.LoginAddress, s.Notes)
		}
		if !strings.Contains(got, c.want) || err == nil && string(s.network) != c.text {
			t.Errorf("%q: %s, want %s", c.text, got, c.want)
		}
	}
}

// TestFilesWorkWithoutNetplan: the CD gets the forms that all of cloud-init's renderers read.
func TestFilesWorkWithoutNetplan(t *testing.T) {
	const file = `version: 2
ethernets:
    other: {match: {driver: e1000}}
    %s: {match: {name: "e*"}, dhcp4: no}
vlans:
    lan.5:
        id: 5
        link: %[1]s
        addresses: [192.0.2.7/24, '2001:db8::7/64']
        routes:
            - {to: %s, via: 192.0.2.1}
            - to: %s
              via: fe80::1
`
	s, err := Read(Options{NetworkFile: writeFile(t, fmt.Sprintf(file, "lan", "default", "default"))})
	must.OK(t, err)
	if want := fmt.Sprintf(file, "eth0", "0.0.0.0/0", "::/0"); string(s.network) != want || len(s.Notes) > 0 {
		t.Errorf("notes %q, and the CD has\n%s", s.Notes, s.network)
	}
}

func writeCD(t testing.TB) []byte {
	s, err := Read(Options{Addresses: []string{"192.0.2.7/24"}})
	must.OK(t, err)
	var cd bytes.Buffer
	must.OK(t, s.Write(&cd, "web"))
	return cd.Bytes()
}

func TestListAddresses(t *testing.T) {
	cd := string(writeCD(t))
	if got := ListAddresses(writeFile(t, cd)); len(got) == 0 || got[0].String() != "192.0.2.7" {
		t.Errorf("the CD has %v", got)
	}
	if got := ListAddresses(writeFile(t, cd[:len(cd)/2])); len(got) > 0 {
		t.Errorf("half a CD has %v", got)
	}
}
