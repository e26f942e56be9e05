package site

import (
	"net"
	"slices"
	"strings"
)

// This file records in the description that a host was removed, and lets a new machine take its
// name. roster/remove_host.go decides whether a host may be removed.

// isRemovedHost is the value of host/HOST/ after colod host remove. No VM lists that host then,
// whatever the entries say, and the host serves no VM.
const isRemovedHost = "removed"

// IsRemoved reports whether a host was removed from the site.
func (d Description) IsRemoved(node string) bool {
	e, _ := d.get(membership, node, "")
	return e.Value == isRemovedHost
}

// Knows reports whether the description names a host in any way.
func (d Description) Knows(node string) bool {
	_, isMarked := d.get(membership, node, "")
	return isMarked || len(d.list(filed, node)) > 0 || d.findAddress(node) != ""
}

// RemoveHost takes a host out of all VMs. It also writes a Removal of each VM for that host.
// These delete no image.
func (c *Change) RemoveHost(node string) {
	for _, pair := range c.ListPairs() {
		if _, is := c.get(removed, node, pair); !is {
			c.put(removed, node, pair, "{}")
		}
		c.drop(served, node, pair)
	}
	c.put(membership, node, "", isRemovedHost)
}

// Readmit lets a machine with this IP address take the name of a removed host. The new host is a
// member, and begins without VMs.
func (c *Change) Readmit(node, ip string) error {
	if !c.IsRemoved(node) {
		return nil
	}
	if old, _, _ := net.SplitHostPort(c.findAddress(node)); old != "" && old != ip {
		return refusef("the entries of some VMs still list the removed host %s at %s, and this machine has %s: give it that address, or another name", node, old, ip)
	}
	for _, kind := range []string{filed, filedNewer, removed, served, leftover, ownImages, ownBridge} {
		for name := range c.list(kind, node) {
			c.drop(kind, node, name)
		}
	}
	c.AddHost(node)
	return nil
}

// findAddress returns the address under which another host's entry lists a host, or "".
func (d Description) findAddress(node string) string {
	for _, pair := range d.ListPairs() {
		for _, host := range d.ListHosts(pair) {
			if p := d.readPair(host, pair); p != nil && host != node && p.NodeOf(node).Name != "" {
				return p.NodeOf(node).Address
			}
		}
	}
	return ""
}

// ExplainLeftEntries says which entries of this host's file list a removed host, or returns "".
func (h *Host) ExplainLeftEntries(d Description, node string) string {
	var names []string
	for _, p := range h.File.Pairs {
		if p.NodeOf(node).Name != "" && slices.Contains(d.ListHosts(p.Name), h.File.Node) && h.findOwn(d, p.Name) != nil {
			names = append(names, p.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return h.File.File + " still lists host " + node + " for " + strings.Join(names, ", ") +
		", which has no effect. Run colod config save and colod reload there, or take the host out of your inventory"
}
