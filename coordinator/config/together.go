package config

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// This file has the checks that involve several keys, such as the addresses of all hosts, and the
// check of this host's bridges. A checker (validate.go) collects findings, each with its key, what
// is wrong, and how to fix it.

// together checks keys against each other. Existing files may break these rules, so the findings
// are only warnings.
func (ck checker) together(c *Config) {
	ck.checkOneWitness(c)
	ck.beat(c.Heartbeat)
	ck.ownAddresses(c)
	ck.reachable(c)
	ck.listens(c)
	ck.bridges(c)
}

// minBeat is the shortest interval of heartbeats that package peer uses, whatever the file says.
const minBeat = Duration(5 * time.Millisecond)

func (ck checker) beat(h Heartbeat) {
	if h.Interval >= Duration(time.Millisecond) && h.Interval < minBeat {
		ck.warn("heartbeat.interval", fmt.Sprintf("%s is not used: the shortest interval is %s", h.Interval, minBeat), fmt.Sprintf("write %s or more", minBeat))
	}
}

// ownAddresses warns if two hosts have the same address. A host would then only ever reach itself.
func (ck checker) ownAddresses(c *Config) {
	type first struct{ key, host string }
	seen := map[string]first{}
	for i := range c.Pairs {
		for j, n := range c.Pairs[i].Nodes {
			for l, addr := range n.Addresses() {
				key := fmt.Sprintf("pairs[%d].nodes[%d].address", i, j)
				if l > 0 {
					key = fmt.Sprintf("pairs[%d].nodes[%d].paths[%d]", i, j, l-1)
				}
				host, port, err := net.SplitHostPort(addr)
				if err != nil || host == "" || n.Name == "" {
					continue
				}
				if ip := net.ParseIP(host); ip != nil {
					host = ip.String()
				}
				at := strings.ToLower(net.JoinHostPort(host, port))
				if f, dup := seen[at]; dup && f.host != n.Name {
					ck.warn(key, fmt.Sprintf("%q is also the address of host %q (%s)", addr, f.host, f.key), fmt.Sprintf("write the address of host %q", n.Name))
				} else if !dup {
					seen[at] = first{key, n.Name}
				}
			}
		}
	}
}

// reachable warns of addresses that do not mean the same host everywhere. The hosts of a VM reach
// each other by these addresses.
func (ck checker) reachable(c *Config) {
	for i := range c.Pairs {
		hosts := c.Pairs[i].Nodes
		for j, n := range hosts {
			host, _, err := net.SplitHostPort(n.Address)
			if err != nil {
				continue
			}
			ip := net.ParseIP(host)
			key, cure := fmt.Sprintf("pairs[%d].nodes[%d].address", i, j), fmt.Sprintf("write the IP address at which other hosts reach host %q", n.Name)
			switch {
			case host == "" || ip.IsUnspecified():
				ck.warn(key, fmt.Sprintf("%q stands for every address of a host, and leads other hosts nowhere", n.Address), cure)
			case ip.IsMulticast() || ip.Equal(net.IPv4bcast):
				ck.warn(key, fmt.Sprintf("%q is the address of a group, not of a host", n.Address), cure)
			case hostOf(n.Address) == localhost && hasRemoteHost(hosts):
				ck.warn(key, fmt.Sprintf("%q leads every host to itself", n.Address), cure)
			}
		}
	}
}

// hasRemoteHost reports whether one of the hosts has an address that is neither loopback nor
// unspecified, and so may be another machine.
func hasRemoteHost(hosts []PairNode) bool {
	return slices.ContainsFunc(hosts, func(n PairNode) bool {
		h := hostOf(n.Address)
		ip := net.ParseIP(h)
		return h != "" && h != localhost && !ip.IsUnspecified()
	})
}

// SeveralHosts reports whether any VM lists a host that may be another machine than this one.
func (c *Config) SeveralHosts() bool {
	return slices.ContainsFunc(c.Pairs, func(p Pair) bool { return hasRemoteHost(p.Nodes) })
}

// listens warns if this host does not listen on the address at which the other hosts expect it.
func (ck checker) listens(c *Config) {
	host, port, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return
	}
	ip := net.ParseIP(host)
	for i := range c.Pairs {
		n := c.Pairs[i].NodeOf(c.Node)
		others := slices.DeleteFunc(slices.Clone(c.Pairs[i].Nodes), func(o PairNode) bool { return o.Name == c.Node })
		if hostOf(c.Listen) == localhost && hasRemoteHost(others) {
			ck.warn("listen", fmt.Sprintf("other hosts cannot reach %q", c.Listen), "write this host's IP address on the network between the hosts")
			return
		}
		listedHost, listedPort, err := net.SplitHostPort(n.Address)
		if err != nil || slices.Contains(n.Paths, n.Address) {
			continue
		}
		listedIP, listensOnAll := net.ParseIP(listedHost), host == "" || ip.IsUnspecified()
		// Two IP addresses are compared only if both are specific. A name is not resolved.
		listensOnOtherIP := !listensOnAll && ip != nil && listedIP != nil && !ip.Equal(listedIP) &&
			!listedIP.IsUnspecified() && !listedIP.IsLoopback()
		if port != listedPort || listensOnOtherIP {
			ck.warn("listen", fmt.Sprintf("%q is not the address at which other hosts reach this one: %q (pairs[%d])", c.Listen, n.Address, i),
				"write the same address in both places")
			return
		}
	}
}

// bridges warns of a tap that has the name of a bridge. colod makes the tap, but the bridge exists
// already.
func (ck checker) bridges(c *Config) {
	at := map[string]string{}
	for i := range c.Pairs {
		for j, n := range c.Pairs[i].Cards() {
			if at[n.Bridge] == "" {
				at[n.Bridge] = fmt.Sprintf("pairs[%d].%s.bridge", i, c.Pairs[i].CardKey(j))
			}
		}
	}
	for i := range c.Pairs {
		for j, n := range c.Pairs[i].Cards() {
			if n.Tap != "" && at[n.Tap] != "" {
				ck.warn(fmt.Sprintf("pairs[%d].%s.tap", i, c.Pairs[i].CardKey(j)), fmt.Sprintf("%q is also a bridge (%s)", n.Tap, at[n.Tap]), "give the tap a name of its own")
			}
		}
	}
}

// hostBridges warns of bridges on this host that cannot carry their VM.
func (ck checker) hostBridges(c *Config, bridge func(n Network) (key, what, cure string)) {
	for i := range c.Pairs {
		for j, n := range c.Pairs[i].Cards() {
			card := fmt.Sprintf("pairs[%d].%s.", i, c.Pairs[i].CardKey(j))
			if !ck.has(card + "bridge") {
				continue
			}
			if key, what, cure := bridge(n); what != "" {
				ck.warn(card+key, what, cure)
			}
		}
	}
}

// isHere reports whether a listen address is one of this host's. A file is often checked on another
// machine.
func isHere(listen string) bool {
	host, _, err := net.SplitHostPort(listen)
	ip := net.ParseIP(host)
	if err != nil || ip == nil {
		return false
	}
	own, err := net.InterfaceAddrs()
	return err == nil && slices.ContainsFunc(own, func(a net.Addr) bool {
		n, ok := a.(*net.IPNet)
		return ok && n.IP.Equal(ip)
	})
}

// checkOneWitness warns of a witness of the kind file if a VM's hosts are different machines. They
// need one common ownership record. With a directory on each host, both could become primary.
func (ck checker) checkOneWitness(c *Config) {
	f := c.Arbiter.File
	if f == nil || f.Shared || c.Arbiter.Etcd != nil {
		return
	}
	for i := range c.Pairs {
		first := ""
		for _, n := range c.Pairs[i].Nodes {
			h := hostOf(n.Address)
			switch {
			case h == "":
			case first == "":
				first = h
			case h != first:
				ck.warn("arbiter.file", fmt.Sprintf("the hosts of %s are different machines, %s and %s; if each host has its own %s, both hosts could become primary",
					c.Pairs[i].Name, first, h, f.Path),
					"use etcd (arbiter: {etcd: {endpoints: [...]}}), or add shared: true if this directory is the same one on all hosts")
				return
			}
		}
	}
}

// hostOf returns the host part of an address with a port, in a form in which equal hosts are equal
// strings. It returns "" for an invalid address. All loopback addresses count as one host.
func hostOf(addr string) string {
	host, _, err := net.SplitHostPort(addr)
	if err != nil {
		return ""
	}
	if ip := net.ParseIP(host); ip != nil {
		if ip.IsLoopback() {
			return localhost
		}
		return ip.String()
	}
	return strings.ToLower(strings.TrimSuffix(host, "."))
}

const localhost = "localhost"
