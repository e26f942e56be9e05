package site

import (
	"cmp"
	"errors"
	"fmt"
	"slices"

	"colod/coordinator/config"
	"colod/internal/hardware"
)

// This file has the members of the site. A member is a host that colod host add has asked to serve
// every VM. It "joins" each VM that it accepts, by writing its own entry of that VM. All hosts then
// list the member among the VM's hosts. Because the member writes its entries itself, a member that
// was off catches up without a command.
//
// Terms and names from other files:
//   - The description is the data that all hosts of the site share. It maps paths of the form
//     KIND/OWNER/NAME to values (description.go). A dropped value stays, marked as Gone, and its
//     field Host names the host that has dropped it.
//   - A host's entry of a VM is the VM's configuration on that host, with that host's taps, bridges
//     and paths. It is stored under the kind filed. The kind removed says that the host no longer
//     serves the VM, and the kind active has the settings that override the entries.
//   - A spare is a host that can run the secondary of a VM that does not list it. The key
//     spare.bridge names its bridge for such VMs.
//   - OwnImages is a host's directory of images, or "" if the host uses the default directory.

// The kinds of values that the description has about hosts, with their paths.
const (
	membership = "host"   // host/HOST/: isAdded, or isRemovedHost
	ownImages  = "images" // images/HOST/: that host's OwnImages
	ownBridge  = "bridge" // bridge/HOST/: that host's spare.bridge

	isAdded = "added"
)

// maxHosts is the longest list of hosts that an entry may have.
const maxHosts = 16

// AddHost makes a host a member.
func (c *Change) AddHost(host string) { c.put(membership, host, "", isAdded) }

// IsMember reports whether a host is to serve every VM.
func (d Description) IsMember(host string) bool {
	e, _ := d.get(membership, host, "")
	return e.Value == isAdded
}

// ListHostsOf returns the hosts of the VM with the entry p. First come the hosts that p lists and
// that were not removed. The members that have joined the VM follow, the earliest member first.
func (d Description) ListHostsOf(p *config.Pair) []config.PairNode {
	hosts := slices.DeleteFunc(slices.Clone(p.Nodes), func(n config.PairNode) bool { return d.IsRemoved(n.Name) })
	joined := slices.DeleteFunc(d.listOwners(nil, membership), func(host string) bool {
		_, has := d.get(filed, host, p.Name)
		_, gone := d.get(removed, host, p.Name)
		// Leave out a host that has no entry of the VM, that no longer serves it, that is no
		// member, or that p lists already.
		return !has || gone || !d.IsMember(host) || p.NodeOf(host).Name != ""
	})
	slices.SortStableFunc(joined, func(a, b string) int {
		return compareEntries(d[joinPath(membership, a, "")], d[joinPath(membership, b, "")])
	})
	for _, host := range joined {
		if theirs := d.readVM(host, p.Name); theirs != nil && theirs.NodeOf(host).Name != "" && len(hosts) < maxHosts {
			hosts = append(hosts, theirs.NodeOf(host))
		}
	}
	return hosts
}

// IsFirstHost reports whether any entry of a VM lists the given host first, so that the host would
// make the VM's first start. It also reports true if an entry cannot be read.
func (d Description) IsFirstHost(hostName, vm string) bool {
	return slices.ContainsFunc(d.ListHosts(vm), func(host string) bool {
		p := d.readVM(host, vm)
		return p == nil || slices.IndexFunc(d.ListHostsOf(p), func(n config.PairNode) bool { return n.Name == hostName }) == 0
	})
}

// ListUnjoined returns the VMs that this host, as a member, still has to join.
func (h *Host) ListUnjoined(d Description) []string {
	host := h.File.Node
	if !d.IsMember(host) {
		return nil
	}
	return slices.DeleteFunc(d.ListVMs(), func(vm string) bool {
		hosts := d.ListHosts(vm)
		if len(hosts) == 0 || slices.Contains(hosts, host) {
			return true
		}
		// Do not join a VM that was taken out of this host's file. The administrator is probably
		// removing it from the files, one host after the other.
		last, theirs := d[joinPath(filed, host, vm)], d.readVM(hosts[0], vm)
		// That is so if this host has dropped its own entry, while another host's entry still lists
		// this host.
		return last.Gone && last.Host == host && theirs != nil && theirs.NodeOf(host).Name != ""
	})
}

// Joiner is what a member knows besides the description when it joins a VM.
type Joiner struct {
	Self    config.PairNode
	Primary string         // the primary's host; its entry is the model, if it has one
	Taken   *config.Pair   // the entry with which this host runs the VM as a spare, or nil
	Others  []*config.Pair // this host's other VMs
}

// Join makes this host's entry of a VM from another host's entry, the model. The new entry lists
// this host, and lacks the devices that settings have removed. It gets this host's bridges and free
// taps, and files in the model's OwnImages get paths in this host's directory. Place (given.go)
// also checks that this host accepts the entry. resolved is the new entry with the VM's settings
// laid over it.
func (h *Host) Join(d Description, vm string, j Joiner) (entry, resolved *config.Pair, err error) {
	hosts := d.ListHosts(vm)
	model := hosts[max(slices.Index(hosts, j.Primary), 0)]
	p := d.readVM(model, vm)
	if p == nil {
		return nil, nil, fmt.Errorf("the entry of host %s is that of a newer colod: upgrade this host", model)
	}
	if p.Nodes = d.ListHostsOf(p); p.NodeOf(j.Self.Name).Name == "" {
		p.Nodes = append(p.Nodes, j.Self)
	}
	if len(p.Nodes) > maxHosts {
		return nil, nil, fmt.Errorf("the VM has %d hosts, which is the most that colod supports", maxHosts)
	}
	if p, _, err = cutRemoved(p, d.list(active, vm)); err != nil {
		return nil, nil, err
	}
	images, _ := d.get(ownImages, model, "")
	err = h.chooseBridges(d, p, model)
	if j.Taken != nil {
		// The spare's copy keeps its paths. With "", Place moves no file to another directory.
		images.Value, err = "", keepPlaces(p, j.Taken)
	}
	if err = cmp.Or(err, h.Place(p, images.Value, j.Others)); err != nil {
		return nil, nil, err
	}
	v := newView(h)
	resolved = h.ResolveVM(d, p, j.Others, v)
	return p, resolved, v.Problems[vm]
}

// chooseBridges puts the network cards of p on the bridges that the VM's settings give them now.
// model is the host whose entry p was. The spare.bridge of two hosts is one network, whatever each
// host calls it. Every other bridge keeps its name.
//
// For example, spare.bridge is br0 on the model and vmbr0 here. A card on br0 then moves to vmbr0,
// and a card on br1 stays on br1. A card on the model's vmbr0 is refused, because that name means
// another network here.
func (h *Host) chooseBridges(d Description, p *config.Pair, model string) (err error) {
	settings := d.list(active, p.Name)
	theirs, _ := d.get(ownBridge, model, "")
	rule := SpareCards{Bridge: cmp.Or(h.File.Spare.Bridge, theirs.Value), TheirBridge: theirs.Value}
	for i, card := range p.Cards() {
		key := p.CardKey(i) + ".bridge"
		bridge := cmp.Or(settings[key], card.Bridge)
		if i == 0 {
			bridge = cmp.Or(settings["network.bridge"], bridge)
		}
		err = errors.Join(err, rule.checkCards([]config.Network{{Bridge: bridge}}))
		if bridge == rule.TheirBridge {
			bridge = hardware.ChooseSpareBridge(bridge, rule.Bridge)
		}
		err = errors.Join(err, p.SetValue(key, bridge))
	}
	return err
}

// keepPlaces gives p the taps, bridges and files of taken, the entry with which this host runs the
// VM as a spare. The host can then keep its copy of the VM.
func keepPlaces(p, taken *config.Pair) (err error) {
	for i := range min(len(p.Disks), len(taken.Disks)) {
		p.Disks[i].Path = taken.Disks[i].Path
	}
	if len(p.CDROMs) == len(taken.CDROMs) {
		p.CDROMs = slices.Clone(taken.CDROMs)
	}
	p.VM.NVRAM = taken.VM.NVRAM
	for i, card := range taken.Cards()[:min(len(p.Cards()), len(taken.Cards()))] {
		key := p.CardKey(i)
		err = errors.Join(err, p.SetValue(key+".bridge", card.Bridge), p.SetValue(key+".tap", card.Tap), p.SetValue(key+".uplink", card.Uplink))
	}
	return err
}

// recordPlaces records this host's spare.bridge and OwnImages, which members need when they use
// this host's entry as their model. It records nothing while the site has no members.
func (h *Host) recordPlaces(c *Change) {
	for kind, place := range map[string]string{ownImages: h.OwnImages(), ownBridge: h.File.Spare.Bridge} {
		if place != "" && len(c.listOwners(nil, membership)) > 0 {
			c.put(kind, h.File.Node, "", place)
		} else {
			c.drop(kind, h.File.Node, "")
		}
	}
}
