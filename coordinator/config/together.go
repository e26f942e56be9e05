package config

import (
	"fmt"
	"net"
	"slices"
	"strings"
	"time"
)

// together checks keys against each other. Files of today may break these rules, so they are warnings.
func (ck checker) together(c *Config) {
	ck.oneArbiter(c)
	ck.beat(c.Heartbeat)
	ck.ownAddresses(c)
	ck.reachable(c)
	ck.listens(c)
	ck.bridges(c)
}

// minBeat is the shortest interval that package coordinator uses, whatever the file says.
const minBeat = Duration(5 * time.Millisecond)

func (ck checker) beat(h Heartbeat) {
	if h.Interval >= Duration(time.Millisecond) && h.Interval < minBeat {
		ck.warn("heartbeat.interval", fmt.Sprintf("%s is not used: the shortest interval is %s", h.Interval, minBeat), fmt.Sprintf("write %s or more", minBeat))
	}
}

// ownAddresses: an address leads to one node. With the same one twice a node would only ever reach itself.
func (ck checker) ownAddresses(c *Config) {
	type first struct{ key, node string }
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
				if f, dup := seen[at]; dup && f.node != n.Name {
					ck.warn(key, fmt.Sprintf("%q is also the address of host %q (%s)", addr, f.node, f.key), fmt.Sprintf("write the address of host %q", n.Name))
				} else if !dup {
					seen[at] = first{key, n.Name}
				}
			}
		}
	}
}

// reachable: the nodes of a pair are told where the others are, so each address has to mean the same host everywhere.
func (ck checker) reachable(c *Config) {
	for i := range c.Pairs {
		nodes := c.Pairs[i].Nodes
		for j, n := range nodes {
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
			case hostOf(n.Address) == localhost && elsewhere(nodes):
				ck.warn(key, fmt.Sprintf("%q leads every host to itself", n.Address), cure)
			}
		}
	}
}

// elsewhere reports whether one of the nodes is on another host than this one.
func elsewhere(nodes []PairNode) bool {
	return slices.ContainsFunc(nodes, func(n PairNode) bool {
		h := hostOf(n.Address)
		ip := net.ParseIP(h)
		return h != "" && h != localhost && !ip.IsUnspecified()
	})
}

// SeveralHosts reports whether the nodes of a pair are on other hosts than this one.
func (c *Config) SeveralHosts() bool {
	return slices.ContainsFunc(c.Pairs, func(p Pair) bool { return elsewhere(p.Nodes) })
}

// listens: this node has to listen where the others are told to reach it.
func (ck checker) listens(c *Config) {
	host, port, err := net.SplitHostPort(c.Listen)
	if err != nil {
		return
	}
	ip := net.ParseIP(host)
	for i := range c.Pairs {
		n := c.Pairs[i].NodeOf(c.Node)
		others := slices.DeleteFunc(slices.Clone(c.Pairs[i].Nodes), func(o PairNode) bool { return o.Name == c.Node })
		if hostOf(c.Listen) == localhost && elsewhere(others) {
			ck.warn("listen", fmt.Sprintf("other hosts cannot reach %q", c.Listen), "write this host's IP address on the network between the hosts")
			return
		}
		toldHost, toldPort, err := net.SplitHostPort(n.Address)
		if err != nil || slices.Contains(n.Paths, n.Address) {
			continue
		}
		told, all := net.ParseIP(toldHost), host == "" || ip.IsUnspecified()
		if port != toldPort || !all && ip != nil && told != nil && !ip.Equal(told) && !told.IsUnspecified() && !told.IsLoopback() {
			ck.warn("listen", fmt.Sprintf("%q is not the address at which other hosts reach this one: %q (pairs[%d])", c.Listen, n.Address, i),
				"write the same address in both places")
			return
		}
	}
}

// bridges: a device that colod makes cannot be a bridge that exists.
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

// hostBridges: a guest is on a bridge that can carry it.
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

// isHere reports whether an address to listen on is one of this host's. A file is often checked elsewhere.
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

// oneArbiter: nodes on several hosts need one record. With a directory on each host both could win theirs.
func (ck checker) oneArbiter(c *Config) {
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

// hostOf is the host of an address with port, so that equal hosts are equal strings; "" if it is none.
// All loopback addresses are one host.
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
