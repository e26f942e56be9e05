package lab

import (
	"context"
	"errors"
	"fmt"
	"os"
	"slices"
	"strings"

	"colod/deploy/lab/workload/image"
)

// This file builds a lab's network. Here a host is any machine of the lab, also one without colod,
// such as the client or a member of etcd. A wire is a veth pair from a host to the switch, which is
// a network namespace with one bridge per network.

// The hosts of a lab. Each is a network namespace colod-<lab>-<host>.
const (
	Client = "client"
	HostA  = "a"
	HostB  = "b"
	HostC  = "c"      // in labs of three hosts
	Inside = "inside" // behind the second card of a VM that routes
	sw     = "sw"     // the switch; only the emulated links of line.go run in it
)

// Hosts are the two hosts of a lab's VM. A third host is a spare: Lab.Hosts tells what a lab has.
var Hosts = []string{HostA, HostB}

// Bounds of what a lab has.
const (
	maxHosts   = 3
	maxPaths   = 2
	maxMembers = 3
	maxCards   = 8
)

var allHosts = []string{HostA, HostB, HostC}

// memberName is the host of the witness's member i, counted from 0.
func memberName(i int) string { return fmt.Sprintf("m%d", i+1) }

// listNamespaces returns the machines that any lab may have, the switch included.
func listNamespaces() []string {
	hosts := append([]string{Client, sw}, allHosts...)
	for i := range maxMembers {
		hosts = append(hosts, memberName(i))
	}
	return append(hosts, Inside)
}

// Hosts are the hosts of this lab that run colod.
func (l *Lab) Hosts() []string { return allHosts[:max(l.state.Hosts, 2)] }

// Members are the hosts of the witness's members; none with the file witness.
func (l *Lab) Members() []string {
	var ms []string
	for i := range l.state.Members {
		ms = append(ms, memberName(i))
	}
	return ms
}

// Namespaces are the machines of this lab in which programs can be run.
func (l *Lab) Namespaces() []string {
	hosts := slices.Concat([]string{Client}, l.Hosts(), l.Members())
	if l.state.Router {
		hosts = append(hosts, Inside)
	}
	return hosts
}

// Addresses of the lab's networks, from the blocks that RFC 5737 and RFC 3849
// set aside for documentation.
const (
	ClientIPv4 = "192.0.2.1"
	ClientIPv6 = "2001:db8::1"
	HostAIPv4  = "198.51.100.1"
	HostBIPv4  = "198.51.100.2"
	MACOfVM    = "52:54:00:c0:10:0d"
)

// Bridge is the bridge of a host that leads to the clients.
const Bridge = "br0"

// moreCard is a network card of the VM beside the first one, with its clients in a network of
// its own.
type moreCard struct {
	network
	Bridge, Tap string // on each host
	MAC         string
	IPv4        string // of the VM
	client      string // address of the client
	arg         string // of the VM's kernel, which has its address
}

// cardAt is card i of the VM, from 1 on. Its network is from the block for network tests (RFC
// 2544).
func cardAt(i int) moreCard {
	return moreCard{
		network: network{fmt.Sprintf("lan%d", i), fmt.Sprintf("brs%d", i), fmt.Sprintf("lan%d", i), byte(4 + i)},
		Bridge:  fmt.Sprintf("br%d", i), Tap: fmt.Sprintf("vm%d", i), MAC: fmt.Sprintf("52:54:00:c0:10:%02x", 0x0d+i),
		IPv4: CardIPv4(i), client: fmt.Sprintf("198.18.%d.1", i-1), arg: fmt.Sprintf("colod.eth%d", i),
	}
}

// CardIPv4 is the VM's address on its network card i, from 1 on; the first one, 0, has
// [image.IPv4].
func CardIPv4(i int) string { return fmt.Sprintf("198.18.%d.10", i-1) }

// moreCards are the VM's network cards but the first.
func (l *Lab) moreCards() (all []moreCard) {
	for i := 1; i < l.state.Cards; i++ {
		all = append(all, cardAt(i))
	}
	return all
}

// findNeighbor returns the host that the VM reaches by a card.
func (l *Lab) findNeighbor(c moreCard) string {
	if l.state.Router && c == cardAt(1) {
		return Inside
	}
	return Client
}

// network is one of the lab's networks: a bridge in the switch, with one port
// and one wire for each host on it.
type network struct {
	name   string // of ports in the switch: name-host
	bridge string // in the switch
	end    string // of the wire, in the host
	kind   byte   // last but one byte of the MAC addresses on it
}

var (
	lanNet     = network{"lan", "brc", "lan0", 1}
	replNet    = network{"repl", "brr", "repl0", 2} // path 0 between the hosts
	pathNet    = network{"path", "brp", "path1", 3} // path 1, if there is one
	witnessNet = network{"arb", "bra", "arb0", 4}   // hosts and the members of the witness
)

func (n network) port(host string) string { return n.name + "-" + host }

// mac is the address of a host's wire. The switch tells by it who sent a frame.
func (n network) mac(host string) string {
	return fmt.Sprintf("52:54:00:c0:%02x:%02x", n.kind, slices.Index(listNamespaces(), host)+1)
}

// paths are the networks between the hosts, in order.
func (l *Lab) paths() []network {
	return []network{replNet, pathNet}[:max(l.state.Paths, 1)]
}

// hostNetworks are all networks that a host is on.
func (l *Lab) hostNetworks() []network {
	all := append([]network{lanNet}, l.paths()...)
	for _, c := range l.moreCards() {
		all = append(all, c.network)
	}
	if l.state.Members > 0 {
		all = append(all, witnessNet)
	}
	return all
}

// bridges are a host's bridges, with the networks that they lead to.
func (l *Lab) bridges() map[string]network {
	all := map[string]network{Bridge: lanNet}
	for _, c := range l.moreCards() {
		all[c.Bridge] = c.network
	}
	return all
}

// networks are all networks with the hosts on them.
func (l *Lab) networks() map[network][]string {
	all := map[network][]string{lanNet: append([]string{Client}, l.Hosts()...)}
	for _, c := range l.moreCards() {
		all[c.network] = append([]string{l.findNeighbor(c)}, l.Hosts()...)
	}
	for _, n := range l.paths() {
		all[n] = l.Hosts()
	}
	if l.state.Members > 0 {
		all[witnessNet] = append(append([]string(nil), l.Hosts()...), l.Members()...)
	}
	return all
}

// address is the IPv4 address of a host or member on a network; the lan has no address of theirs.
func address(n network, host string) string {
	i := slices.Index(allHosts, host)
	switch {
	case n == replNet && i >= 0:
		return fmt.Sprintf("198.51.100.%d", i+1)
	case n == pathNet && i >= 0:
		return fmt.Sprintf("203.0.113.%d", i+1)
	case n == witnessNet && i >= 0:
		return fmt.Sprintf("203.0.113.%d", 129+i)
	case n == witnessNet:
		var m int
		if _, err := fmt.Sscanf(host, "m%d", &m); err == nil {
			return fmt.Sprintf("203.0.113.%d", 140+m)
		}
	}
	return ""
}

// otherHost returns the other one of the hosts a and b.
func otherHost(host string) string {
	if host == HostB {
		return HostA
	}
	return HostB
}

// ns returns the namespace of a host.
func (l *Lab) ns(host string) string { return "colod-" + l.Name + "-" + host }

// namespaces are all that a lab of this name can have, there or not.
func (l *Lab) namespaces() []string {
	var all []string
	for _, h := range listNamespaces() {
		all = append(all, l.ns(h))
	}
	return all
}

// createNetwork makes the hosts and their wires; see docs/dev/testing.md for the
// picture.
//
// All networks go through the switch, where a wire can be cut without either
// end noticing: no carrier loss, no reset, as when a switch or a host dies.
// etcd has its own network, so that hosts which lose each other can still reach the witness.
func (l *Lab) createNetwork(ctx context.Context) error {
	for _, host := range append([]string{sw}, l.Namespaces()...) {
		ns := l.ns(host)
		if err := ip(ctx, "netns", "add", ns); err != nil {
			return err
		}
		if err := ip(ctx, "-n", ns, "link", "set", "lo", "up"); err != nil {
			return err
		}
		// Only the VM's neighbors have IPv6 addresses. The others only carry IPv6.
		if host != Client && host != Inside {
			if err := sysctl(ns, "ipv6/conf/default/disable_ipv6=1", "ipv6/conf/all/disable_ipv6=1"); err != nil && !errors.Is(err, os.ErrNotExist) {
				return err
			}
		}
	}
	for n, hosts := range l.networks() {
		if err := ipBatch(ctx, l.ns(sw), fmt.Sprintf(`
			link add %[1]s type bridge mcast_snooping 0 forward_delay 0
			link set %[1]s up`, n.bridge)); err != nil {
			return err
		}
		for _, host := range hosts {
			if err := ipBatch(ctx, l.ns(sw), fmt.Sprintf(`
				link add %[1]s type veth peer name %[3]s netns %[4]s
				link set %[1]s master %[2]s up`, n.port(host), n.bridge, n.end, l.ns(host))); err != nil {
				return err
			}
			if err := ip(ctx, "-n", l.ns(host), "link", "set", n.end, "address", n.mac(host)); err != nil {
				return err
			}
			if a := address(n, host); a != "" {
				prefix := 24
				if n == pathNet || n == witnessNet {
					prefix = 25
				}
				if err := ipBatch(ctx, l.ns(host), fmt.Sprintf("addr add %s/%d dev %s\nlink set %s up", a, prefix, n.end, n.end)); err != nil {
					return err
				}
			}
		}
	}
	for _, host := range l.Hosts() {
		for bridge, n := range l.bridges() {
			if err := ipBatch(ctx, l.ns(host), fmt.Sprintf(`
				link add %[1]s type bridge mcast_snooping 0 forward_delay 0
				link set %[1]s up
				link set %[2]s master %[1]s up`, bridge, n.end)); err != nil {
				return err
			}
		}
	}
	for _, c := range l.moreCards() {
		if l.findNeighbor(c) != Client {
			continue
		}
		if err := ipBatch(ctx, l.ns(Client), fmt.Sprintf("addr add %s/24 dev %[2]s\nlink set %[2]s up", c.client, c.end)); err != nil {
			return err
		}
	}
	if err := quietIPv6(l.ns(Client), lanNet.end); err != nil {
		return err
	}
	err := ipBatch(ctx, l.ns(Client), fmt.Sprintf(`
		addr add %s/%d dev lan0
		addr add %s/%d dev lan0 nodad
		link set lan0 up`, ClientIPv4, image.Prefix4, ClientIPv6, image.Prefix6))
	if err != nil || !l.state.Router {
		return err
	}
	return l.connectInside(ctx)
}

// quietIPv6 makes a device's addresses usable at once, and keeps it from looking for routers.
func quietIPv6(ns, device string) error {
	conf := "ipv6/conf/" + device
	return sysctl(ns, conf+"/accept_dad=0", conf+"/router_solicitations=0", conf+"/accept_ra=0")
}

// setWire joins a host's wire to its network, whatever was done to it, or takes it out, which no
// end notices.
func (l *Lab) setWire(ctx context.Context, n network, host string, joined bool) error {
	if joined {
		return ip(ctx, "-n", l.ns(sw), "link", "set", n.port(host), "master", n.bridge, "up")
	}
	return ip(ctx, "-n", l.ns(sw), "link", "set", n.port(host), "nomaster")
}

// cutAll takes all wires of a host out of their networks in one go, the
// witness's first: a host that loses one after the other may use what is left.
func (l *Lab) cutAll(ctx context.Context, host string) error {
	var batch strings.Builder
	for _, n := range slices.Backward(l.hostNetworks()) {
		fmt.Fprintf(&batch, "link set %s nomaster\n", n.port(host))
	}
	return ipBatch(ctx, l.ns(sw), batch.String())
}

// dropCode is a classic BPF program for tc (direct action): what comes from the
// given MAC address is dropped (TC_ACT_SHOT = 2), anything else is the next
// filter's to judge (TC_ACT_UNSPEC = -1).
func dropCode(mac string) (string, error) {
	var b [6]uint32
	if _, err := fmt.Sscanf(mac, "%x:%x:%x:%x:%x:%x", &b[0], &b[1], &b[2], &b[3], &b[4], &b[5]); err != nil {
		return "", fmt.Errorf("MAC address %q: %w", mac, err)
	}
	high, low := b[0]<<8|b[1], b[2]<<24|b[3]<<16|b[4]<<8|b[5]
	// ldh [6]; jeq high; ld [8]; jeq low; ret 2; ret -1
	return fmt.Sprintf("6,40 0 0 6,21 0 3 %d,32 0 0 8,21 0 1 %d,6 0 0 2,6 0 0 4294967295,", high, low), nil
}

// block lets nothing from one host reach another over a network, or lets it
// again. The other direction is not touched, and nobody is told: frames vanish
// in the switch on their way to the receiver.
func (l *Lab) block(ctx context.Context, n network, from, to string, blocked bool) error {
	prio := fmt.Sprint(100 + slices.Index(listNamespaces(), from))
	dev := []string{"dev", n.port(to), "egress", "protocol", "all", "prio", prio}
	// What is there of an earlier block of the same two goes first: there is one filter at most.
	if err := l.tc(ctx, append([]string{"filter", "del"}, dev...)...); err != nil && !absentRule(err) {
		return err
	}
	if !blocked {
		return nil
	}
	if err := l.tc(ctx, "qdisc", "add", "dev", n.port(to), "clsact"); err != nil && !strings.Contains(err.Error(), "Exclusivity flag on") {
		return err
	}
	code, err := dropCode(n.mac(from))
	if err != nil {
		return err
	}
	return l.tc(ctx, append(append([]string{"filter", "add"}, dev...), "bpf", "da", "bytecode", code)...)
}

// absentRule tells that tc found nothing to delete.
func absentRule(err error) bool {
	return slices.ContainsFunc([]string{"Cannot find", "No such file or directory", "Invalid handle", "Parent Qdisc doesn't exists", "Specified filter", "Filter with specified priority"},
		func(s string) bool { return strings.Contains(err.Error(), s) })
}

// tc runs one tc(8) command in the switch.
func (l *Lab) tc(ctx context.Context, args ...string) error {
	return run(ctx, "tc", append([]string{"-n", l.ns(sw)}, args...)...)
}
