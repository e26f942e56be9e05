package trial

import (
	"cmp"
	"fmt"
	"net"
	"slices"

	"colod/coordinator/api"
	"colod/internal/hardware"
	"colod/internal/sys/hostnet"
)

// This file turns what the two hosts report during a trial into obstacles, each with its fix. A
// host's Sight says how fast the trial's VM answers that host's probes, and a negative time means
// no answer (api.TrialSight).

// Obstacle is something that keeps a site from what it could do.
type Obstacle struct {
	Name string `json:"name"`
	// Bad says that a VM would not survive the loss of a host, or its clients would notice.
	// Otherwise the obstacle only costs time.
	Bad  bool   `json:"bad"`
	What string `json:"what"`
	Cure string `json:"cure"`
}

// A figure above these limits is an obstacle: the time to write an ownership record, the round trip
// of heartbeats, and the share of lost heartbeats.
const (
	slowRecordMS = 100.0
	slowTripUS   = 20e3 // of 1 heartbeat in 100
	manyLost     = 0.01 // of all heartbeats
	fewBeats     = 200  // too few to judge by
)

// onHosts lists the obstacles that the hosts themselves know.
func onHosts(hosts []api.TrialNode) []Obstacle {
	var all []Obstacle
	add := func(name string, bad bool, cure, what string, args ...any) {
		all = append(all, Obstacle{Name: name, Bad: bad, What: fmt.Sprintf(what, args...), Cure: cure})
	}
	for i, n := range hosts {
		with := hosts[(i+1)%len(hosts)].Node
		if unreachable(n) {
			add("node", true, "Find out why that host or its colod has ended (systemctl status colod; colod host list), and repeat the trial.", "Host %s does not answer: %s.", n.Node, n.Pair.Problem)
			continue
		}
		switch {
		case n.RecordProblem != "":
			add("record", true, n.RecordCure, "Host %s cannot write ownership records, so no host could take over a VM: %s.", n.Node, n.RecordProblem)
		case n.RecordMS > slowRecordMS:
			add("slow-record", false, "Put etcd's data, or the record directory, on a faster disk. Takeovers wait for it.",
				"The witness takes %.0f ms to write a record for host %s.", n.RecordMS, n.Node)
		}
		for _, p := range n.Paths {
			_, port, _ := net.SplitHostPort(p.Local)
			switch {
			case !p.Up:
				add("udp", true, fmt.Sprintf("Allow UDP port %s between the two hosts, in both directions, in their firewalls and in those between them.", port),
					"No heartbeats arrive at host %s from host %s (UDP, %s to %s).", n.Node, with, p.Addr, p.Local)
			case p.RTTP99US > slowTripUS:
				add("slow-link", false, "Give the hosts a network of their own, or less traffic on this one.",
					"1 of 100 heartbeats from host %s to host %s takes %.0f ms or more, half of them take %.1f ms.", n.Node, with, p.RTTP99US/1000, p.RTTP50US/1000)
			case p.Sent > fewBeats && float64(p.Lost) > manyLost*float64(p.Sent):
				add("lossy-link", false, "Look for errors on the network cards and switch ports of this network (ip -s link), or for too much traffic.",
					"%d of %d heartbeats from host %s to host %s were lost.", p.Lost, p.Sent, n.Node, with)
			}
		}
		if n.KVM != nil && !*n.KVM {
			add("kvm", false, "Enable virtualisation in the host's firmware, or nested virtualisation if the host is a virtual machine. colod doctor shows more.",
				"VMs run without KVM on host %s, many times slower.", n.Node)
		}
		for _, f := range n.Faults {
			add("fault", true, "See the log of colod on that host (journalctl -u colod).", "Host %s: %s.", n.Node, f.Reason)
		}
	}
	return all
}

// onHardware are the obstacles in the two hosts' processors, bridges, bonds and firewalls.
func onHardware(hosts []api.TrialNode) (all []Obstacle) {
	for i, n := range hosts {
		other := hosts[(i+1)%len(hosts)]
		if n.MTU > 0 && n.MTU < other.MTU {
			all = append(all, Obstacle{"mtu", true, fmt.Sprintf("Bridge %s of host %s has an MTU of %d, and that of host %s has %d. A VM would lose its large packets.",
				n.Bridge, n.Node, n.MTU, other.Node, other.MTU), "Give both bridges and their network cards the same MTU."})
		}
		if i == 0 && hardware.VendorsDiffer(n.CPU, other.CPU) {
			all = append(all, Obstacle{"vendors", false, "The hosts differ, and " + hardware.VendorRisk + ".", "Try each VM's programs after colod migrate, in both directions."})
		}
		if least := min(n.TimeoutMS, cmp.Or(other.TimeoutMS, n.TimeoutMS)); n.Bond != "" && len(n.Paths) < 2 && least < hostnet.BondTimeout.Milliseconds() {
			all = append(all, Obstacle{"bond", false, fmt.Sprintf("A pulled cable of %s on host %s can outlast the heartbeat timeout of %d ms, which costs the protection if the bond also leads to the witness.",
				n.Bond, n.Node, least), hostnet.BondCure})
		}
		if n.Firewall != "" {
			all = append(all, Obstacle{"firewall", n.FirewallDrops, fmt.Sprintf("Host %s: %s.", n.Node, n.Firewall), n.FirewallCure})
		}
	}
	return all
}

// unreachable reports whether nothing is known of a host but that it could not be asked.
func unreachable(n api.TrialNode) bool { return n.Colod == "" && n.Pair.Problem != "" }

// onNetwork lists the obstacles between the VM and its clients, by what both hosts see of the VM
// while it is active on one of them.
func onNetwork(t *api.Trial, active string) []Obstacle {
	i := slices.IndexFunc(t.Nodes, func(n api.TrialNode) bool { return n.Node == active })
	if i < 0 || len(t.Nodes) != 2 || t.Nodes[0].Sight == nil || t.Nodes[1].Sight == nil {
		return nil
	}
	host, other := t.Nodes[i], t.Nodes[1-i]
	near, far := host.Sight, other.Sight
	one := func(name, cure, what string, args ...any) []Obstacle {
		return []Obstacle{{Name: name, Bad: true, What: fmt.Sprintf(what, args...), Cure: cure}}
	}
	switch {
	case near.TCPMS < 0 || near.ARPMS < 0: // or it boots: its network is there before its services
		return one("host", "Run colod doctor --config /etc/colod/colod.yaml there; it names firewall rules that drop bridged packets.",
			"The VM does not answer host %s, on which it runs, over bridge %s.", host.Node, host.Bridge)
	case far.TCPMS >= 0 && far.ARPMS >= 0:
		return nil
	case far.TCPMS < 0 && far.ARPMS < 0 && !far.Host && !near.Host:
		return one("network", "Connect both bridges to the same network, and the same VLAN.",
			"The hosts do not see each other over their bridges (%s of host %s, %s of host %s), so the VM's clients would lose it with its host.",
			host.Bridge, host.Node, other.Bridge, other.Node)
	case far.TCPMS < 0 && far.ARPMS < 0:
		return one("switch-port", "Let the switch port of that host accept further MAC addresses: switch off port security, or raise its limit and let addresses move. "+
			"On a virtual switch, allow forged transmits and MAC changes; in a cloud, switch off anti-spoofing.",
			"The network drops what the VM sends from host %s. The VM answers there, and the hosts see each other, but nothing from its address %s arrives at host %s.",
			host.Node, t.MAC, other.Node)
	case far.ARPMS >= 0 && far.DirectMS < 0:
		return one("sticky-port", "Let the switch learn the VM's address at the port of each host: remove sticky or static MAC entries for it, and switch off port security.",
			"The network still sends packets for the VM to another port than that of host %s, on which it runs. Its address %s answers broadcasts of host %s, but not to unicast packets.",
			host.Node, t.MAC, other.Node)
	case far.ARPMS < 0:
		return one("arp", "Trust the switch ports of both hosts in dynamic ARP inspection, and switch off ARP filtering for the VMs' addresses.",
			"ARP for the VM's address %s is filtered between the hosts: host %s gets no answer from host %s, though other packets arrive.", t.IPv4, other.Node, host.Node)
	}
	return one("ipv6", "Switch off the filtering of IPv6 or neighbour discovery on the switch ports of both hosts.",
		"Host %s gets the VM's ARP answers from host %s, but cannot connect to %s.", other.Node, host.Node, t.Target)
}

// bad reports whether one of the obstacles is bad.
func bad(all []Obstacle) bool {
	return slices.ContainsFunc(all, func(o Obstacle) bool { return o.Bad })
}
