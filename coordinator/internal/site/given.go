package site

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"path/filepath"
	"slices"

	"colod/coordinator/config"
	"colod/internal/hardware"
)

// A host that adds a VM writes the entries of the VM's other hosts into the description. They use
// those as a new machine uses the entries of the host that it replaces.

// leftover is the kind leftover/NODE/PAIR. That host's file still has the entry of a removed VM, and
// a new VM has its name. The value is that entry.
const leftover = "leftover"

// findOwn returns the file's entry of a VM, or nil if it has none, or only a leftover. A VM from a
// backup has the leftover's MAC address. Then an edit makes the entry its own, unless that still names
// the removed VM's images.
func (h *Host) findOwn(d Description, name string) *config.Pair {
	p := findPair(h.File, name)
	e, is := d.get(leftover, h.File.Node, name)
	if p == nil || !is {
		return p
	}
	old, err := config.CheckPair(name, []byte(e.Value))
	if err != nil || old.Network.MAC != p.Network.MAC {
		return p
	}
	was, _ := config.EncodePair(old) // both were read as entries
	now, _ := config.EncodePair(p)
	if given := d.readPair(h.File.Node, name); given != nil && given.Network.MAC == p.Network.MAC && !bytes.Equal(was, now) &&
		(hasSameImages(p, given) || !hasSameImages(p, old)) {
		return p
	}
	return nil
}

func hasSameImages(a, b *config.Pair) bool {
	return slices.EqualFunc(a.Disks, b.Disks, func(x, y config.Disk) bool { return x.Path == y.Path })
}

// findSource does not take a leftover for a source.
func (h *Host) findSource(d Description, name string) Source {
	if _, is := d.get(leftover, h.File.Node, name); is && h.Sources[name] == FromFile && h.findOwn(d, name) == nil {
		return ""
	}
	return h.Sources[name]
}

// IsGiven reports whether another host has written the entry of this one.
func (d Description) IsGiven(node, pair string) bool {
	e, is := d.get(filed, node, pair)
	return is && e.Node != node
}

// IsOnlyGiven reports whether a host has given a VM to others, and has no entry of it itself.
func (d Description) IsOnlyGiven(by, pair string) bool {
	hosts := d.ListHosts(pair)
	return len(hosts) > 0 && !slices.ContainsFunc(hosts, func(node string) bool {
		e, _ := d.get(filed, node, pair)
		return node == by || e.Node != by
	})
}

// Give writes the entry of a new VM for another host.
func (c *Change) Give(node string, p *config.Pair) error {
	if c.awaitsCleaning(node, p.Name) {
		return fmt.Errorf("host %s has not yet deleted the images of an earlier VM %s: see colod site", node, p.Name)
	}
	_, isRemoved := c.get(removed, node, p.Name)
	_, isMarked := c.get(leftover, node, p.Name)
	if last, is := c.get(filed, node, p.Name); is && isRemoved && !isMarked {
		c.put(leftover, node, p.Name, last.Value) // that host drops it if its file has no such entry
	}
	text, err := config.EncodePair(p)
	c.put(filed, node, p.Name, string(text))
	c.fileNewerKeys(node, p)
	c.drop(removed, node, p.Name)
	return err
}

// checkWelcome returns why this host takes no entry that its file does not have.
func (h *Host) checkWelcome(p *config.Pair) error {
	if h.File.Spare.Bridge == "" && !h.isFamiliar(p) {
		return fmt.Errorf("no VM of its colod.yaml has these hosts and bridges: add the line \"spare: {bridge: %s}\" there, and restart colod", p.Network.Bridge)
	}
	address := p.NodeOf(h.File.Node).Address
	if address != h.File.Listen && !slices.ContainsFunc(h.File.Pairs, func(own config.Pair) bool { return own.NodeOf(h.File.Node).Address == address }) {
		return fmt.Errorf("its address is %s, not %s", h.File.Listen, address)
	}
	for _, bridge := range p.Bridges() {
		if bridge != hardware.TestBridge && !h.HasBridge(bridge) {
			return fmt.Errorf("there is no bridge %s: make it, or name another one with --bridge", bridge)
		}
	}
	return nil
}

// isFamiliar reports whether the VMs of the file have all hosts and bridges of an entry.
func (h *Host) isFamiliar(p *config.Pair) bool {
	var nodes []config.PairNode
	var bridges []string
	for i := range h.File.Pairs {
		nodes, bridges = append(nodes, h.File.Pairs[i].Nodes...), append(bridges, h.File.Pairs[i].Bridges()...)
	}
	isStranger := func(n config.PairNode) bool {
		return !slices.ContainsFunc(nodes, func(o config.PairNode) bool { return o.Name == n.Name && o.Address == n.Address })
	}
	isOtherBridge := func(name string) bool { return name != hardware.TestBridge && !slices.Contains(bridges, name) }
	return !slices.ContainsFunc(p.Nodes, isStranger) && !slices.ContainsFunc(p.Bridges(), isOtherBridge)
}

// makeOwn holds an entry from the description to the rules for all that comes from other hosts.
func (h *Host) makeOwn(p *config.Pair, others []*config.Pair) error {
	spare := h.addAccepted()
	if spare.Spare.Bridge == "" {
		spare.Spare.QEMU, spare.Spare.Env = spare.OwnQEMU(), spare.OwnEnv()
	}
	spare.Pairs = nil // the program must not change with the file's first pair
	return spare.MakeOwn(p, others...)
}

// OwnImages returns the directory of images that is this host's alone, or "" if it has the usual one.
func (h *Host) OwnImages() string {
	if dir := h.imagesDir(); dir != defaultImages {
		return dir
	}
	return ""
}

// Place makes a new VM's entry one of this host: with free taps, and with this host's directory for
// the files in theirImages. others are the host's VMs.
func (h *Host) Place(p *config.Pair, theirImages string, others []*config.Pair) error {
	if err := h.checkWelcome(p); err != nil {
		return err
	}
	var taps []string
	for _, other := range others {
		for _, card := range other.Cards() {
			taps = append(taps, card.Tap)
		}
	}
	var err error
	for i, card := range p.Cards() {
		for n := 0; slices.Contains(taps, card.Tap); n++ {
			card.Tap, card.Uplink = fmt.Sprint("vm", n), ""
		}
		taps = append(taps, card.Tap)
		err = errors.Join(err, p.SetValue(p.CardKey(i)+".tap", card.Tap), p.SetValue(p.CardKey(i)+".uplink", card.Uplink))
	}
	for _, path := range ListFiles(p) {
		if filepath.Dir(*path) == theirImages {
			*path = filepath.Join(h.imagesDir(), filepath.Base(*path))
		}
	}
	return cmp.Or(err, h.makeOwn(p, others))
}

// ListFiles returns the places in an entry that name its own disks, its UEFI variables and its CDs.
func ListFiles(p *config.Pair) (paths []*string) {
	for i := range p.Disks {
		if p.Disks[i].Kind != "shared" {
			paths = append(paths, &p.Disks[i].Path)
		}
	}
	if p.VM.NVRAM != "" {
		paths = append(paths, &p.VM.NVRAM)
	}
	for i := range p.CDROMs {
		paths = append(paths, &p.CDROMs[i])
	}
	return paths
}
