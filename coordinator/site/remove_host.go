package site

import (
	"net"
	"slices"
	"strings"
)

// This file records in the description that a host was removed, and lets a new machine take its
// name. roster/remove_host.go decides whether a host may be removed.
//
// The description is the data that all hosts of the site share (description.go). Its values have
// kinds, such as filed for a host's configuration of a VM (its "entry"), and removed for a VM that
// a host is no longer to run. A member is a host that is to serve every VM (hosts.go).

// isRemovedHost is the value of host/HOST/ after colod host remove. No VM lists that host then,
// whatever the entries say, and the host serves no VM.
const isRemovedHost = "removed"

// IsRemoved reports whether a host was removed from the site.
func (d Description) IsRemoved(host string) bool {
	e, _ := d.get(membership, host, "")
	return e.Value == isRemovedHost
}

// Knows reports whether the description names a host in any way.
func (d Description) Knows(host string) bool {
	_, isMarked := d.get(membership, host, "")
	return isMarked || len(d.list(filed, host)) > 0 || d.findAddress(host) != ""
}

// RemoveHost takes a host out of all VMs. It also writes a Removal of each VM for that host.
// These delete no image.
func (c *Change) RemoveHost(host string) {
	for _, vm := range c.ListVMs() {
		if _, is := c.get(removed, host, vm); !is {
			c.put(removed, host, vm, "{}")
		}
		c.drop(served, host, vm)
	}
	c.put(membership, host, "", isRemovedHost)
}

// Readmit lets a machine with this IP address take the name of a removed host. The new host is a
// member, and begins without VMs.
func (c *Change) Readmit(host, ip string) error {
	if !c.IsRemoved(host) {
		return nil
	}
	if old, _, _ := net.SplitHostPort(c.findAddress(host)); old != "" && old != ip {
		return refusef("the entries of some VMs still list the removed host %s at %s, and this machine has %s: give it that address, or another name", host, old, ip)
	}
	for _, kind := range []string{filed, filedNewer, removed, served, leftover, ownImages, ownBridge} {
		for name := range c.list(kind, host) {
			c.drop(kind, host, name)
		}
	}
	c.AddHost(host)
	return nil
}

// findAddress returns the address under which another host's entry lists a host, or "".
func (d Description) findAddress(hostName string) string {
	for _, vm := range d.ListVMs() {
		for _, host := range d.ListHosts(vm) {
			if p := d.readVM(host, vm); p != nil && host != hostName && p.NodeOf(hostName).Name != "" {
				return p.NodeOf(hostName).Address
			}
		}
	}
	return ""
}

// ExplainLeftEntries says which entries of this host's file list a removed host, or returns "".
func (h *Host) ExplainLeftEntries(d Description, host string) string {
	var names []string
	for _, p := range h.File.Pairs {
		if p.NodeOf(host).Name != "" && slices.Contains(d.ListHosts(p.Name), h.File.Node) && h.findOwn(d, p.Name) != nil {
			names = append(names, p.Name)
		}
	}
	if len(names) == 0 {
		return ""
	}
	return h.File.File + " still lists host " + host + " for " + strings.Join(names, ", ") +
		", which has no effect. Run colod config save and colod reload there, or take the host out of your inventory"
}
