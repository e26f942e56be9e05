package site

import (
	"bytes"
	"cmp"
	"errors"
	"fmt"
	"maps"
	"path/filepath"
	"slices"

	"colod/coordinator/config"
	"colod/internal/hardware"
)

// This file handles the entries of VMs that a host has from the description, and not from its own
// file. A host that adds a VM "gives" each of the VM's hosts an entry, by writing it into the
// description. Those hosts use a given entry as a new machine uses the entries of the host that it
// replaces. Any host can write the description, so each host checks such an entry by the rules for
// a spare.
//
// The description is the data that all hosts of the site share. A spare is a host that runs
// secondaries of VMs which do not list it.
//
// An entry is the configuration of one VM, and a host's file is its colod.yaml. The description
// stores values under paths KIND/OWNER/NAME (description.go). This file uses these kinds:
//   - filed has one host's entry of one VM. It is a copy from that host's file, or a given entry.
//     The value's Host is the host that wrote it.
//   - removed says that a host is no longer to run a VM.
//   - active has the VM's settings, which override its entry.
//   - served and leftover are explained below.
//
// Host.Sources is not shared. It remembers in state_dir whether this host has each entry from its
// file (FromFile) or from the description (FromSite).

// served is the kind served/HOST/VM. That host runs the VM by its entry in the description, so the
// images at the entry's paths are the VM's. A host refuses a given entry whose images exist
// already, because the entry would turn those files into the VM's disks. This mark exempts a host
// that has lost its state_dir, and with it the knowledge that it has run the VM.
const served = "served"

// IsServed reports whether a host has run a VM by its entry in the description.
func (d Description) IsServed(host, vm string) bool {
	_, is := d.get(served, host, vm)
	return is
}

// Serve writes this host's own entry of a VM into the description, and marks it as served. others
// are the host's other VMs.
func (h *Host) Serve(c *Change, p *config.Pair, others []*config.Pair) error {
	if err := h.CheckOwn(p, others); err != nil {
		return err
	}
	err := c.Give(h.File.Node, p)
	c.put(served, h.File.Node, p.Name, "")
	return err
}

// CheckOwn returns why this host would refuse p if it found p in the description. Any host can
// write there, so an entry that a command on this host has made must meet the same rules.
func (h *Host) CheckOwn(p *config.Pair, others []*config.Pair) error {
	own := *p
	return h.makeOwn(&own, others)
}

// recordServed notes which VMs this host runs without an entry in its file. Nobody edits the
// entries of these VMs, so recordServed also updates them: see tidyEntry.
func (h *Host) recordServed(c *Change) error {
	host := h.File.Node
	for vm := range c.list(served, host) {
		// The mark ends if the VM has left this host, or if the host's file has the VM by now.
		if !slices.Contains(c.ListHosts(vm), host) || h.findOwn(c.Description, vm) != nil {
			c.drop(served, host, vm)
		}
	}
	for vm, source := range h.Sources {
		// Mark only VMs that came from the description, and for which neither has happened.
		if source != FromSite || !slices.Contains(c.ListHosts(vm), host) || h.findOwn(c.Description, vm) != nil {
			continue
		}
		c.put(served, host, vm, "")
		if err := c.tidyEntry(host, vm); err != nil {
			return err
		}
	}
	return nil
}

// tidyEntry writes the VM's present hosts into a host's stored entry, and takes removed devices out
// of it.
func (c *Change) tidyEntry(host, vm string) error {
	was := c.readVM(host, vm)
	if was == nil {
		return nil
	}
	now, _, unfit := cutRemoved(was, c.list(active, vm))
	// A stored entry lists at least two hosts, as an entry in a file does.
	if hosts := c.ListHostsOf(was); len(hosts) > 1 {
		now.Nodes = hosts
	}
	if unfit != nil || maps.Equal(now.ListValues(), was.ListValues()) {
		return nil
	}
	text, err := config.EncodePair(now)
	c.put(filed, host, vm, string(text))
	return err
}

// leftover is the kind leftover/HOST/VM. That host's file still has the entry of a removed VM, and
// a new VM has its name. The value is that entry.
const leftover = "leftover"

// findOwn returns the file's entry of a VM, or nil if the file has none, or only a leftover.
//
// A leftover arises if a VM is removed, its entry stays in colod.yaml, and a new VM gets its name.
// The old entry must not override the entry that was given for the new VM. But an administrator may
// later write the new VM into the file, so findOwn has to tell the two apart.
//
// An entry with another MAC address than the leftover's belongs to the new VM. But a VM that was
// restored from a backup has the leftover's MAC address. In that case the file's entry counts as
// the new VM's once it has been edited, unless it still names images that only the removed VM had.
func (h *Host) findOwn(d Description, name string) *config.Pair {
	p := findVM(h.File, name)
	e, is := d.get(leftover, h.File.Node, name)
	if p == nil || !is {
		return p
	}
	old, err := config.CheckPair(name, []byte(e.Value))
	if err != nil || old.Network.MAC != p.Network.MAC {
		return p
	}
	was, _ := config.EncodePair(old) // cannot fail: old and p are valid entries
	now, _ := config.EncodePair(p)
	given := d.readVM(h.File.Node, name)
	isRestored := given != nil && given.Network.MAC == p.Network.MAC
	isEdited := !bytes.Equal(was, now)
	if isRestored && isEdited && (hasSameImages(p, given) || !hasSameImages(p, old)) {
		return p
	}
	return nil
}

func hasSameImages(a, b *config.Pair) bool {
	return slices.EqualFunc(a.Disks, b.Disks, func(x, y config.Disk) bool { return x.Path == y.Path })
}

// findSource returns from where this host has a VM's entry, or "" if the source is only a leftover.
func (h *Host) findSource(d Description, name string) Source {
	if _, is := d.get(leftover, h.File.Node, name); is && h.Sources[name] == FromFile && h.findOwn(d, name) == nil {
		return ""
	}
	return h.Sources[name]
}

// IsGiven reports whether another host has written the entry that the given host has of a VM.
func (d Description) IsGiven(host, vm string) bool {
	e, is := d.get(filed, host, vm)
	return is && e.Host != host
}

// IsOnlyGiven reports whether the host by has written all entries of a VM, but has no entry itself.
func (d Description) IsOnlyGiven(by, vm string) bool {
	hosts := d.ListHosts(vm)
	return len(hosts) > 0 && !slices.ContainsFunc(hosts, func(host string) bool {
		e, _ := d.get(filed, host, vm)
		return host == by || e.Host != by
	})
}

// IsWrittenBy reports whether a command on the host by has written all entries of a VM.
func (d Description) IsWrittenBy(by, vm string) bool {
	hosts := d.ListHosts(vm)
	return len(hosts) > 0 && !slices.ContainsFunc(hosts, func(host string) bool {
		e, _ := d.get(filed, host, vm)
		// The host by also writes its own entry when it merely records its file. Such an entry is
		// not marked as served.
		return e.Host != by || host == by && !d.IsServed(host, vm)
	})
}

// HasOtherVM reports whether another VM already has the name of the new VM p. The entries of p that
// the host by has given to other hosts do not count.
func (d Description) HasOtherVM(by string, p *config.Pair) bool {
	hosts := d.ListHosts(p.Name)
	// The name is taken if somebody else has written an entry. It is also taken if an entry cannot
	// be read, or has another MAC address, as when two commands on the host by use one name.
	return len(hosts) > 0 && !d.IsOnlyGiven(by, p.Name) || slices.ContainsFunc(hosts, func(host string) bool {
		given := d.readVM(host, p.Name)
		return given == nil || given.Network.MAC != p.Network.MAC
	})
}

// Give writes a host's entry of a VM that is new to that host.
func (c *Change) Give(host string, p *config.Pair) error {
	if c.awaitsCleaning(host, p.Name) {
		return fmt.Errorf("host %s has not yet deleted the images of an earlier VM %s: see colod site", host, p.Name)
	}
	_, isRemoved := c.get(removed, host, p.Name)
	_, isMarked := c.get(leftover, host, p.Name)
	// The new entry replaces that of a removed VM, which the host's file may still have.
	if last, is := c.get(filed, host, p.Name); is && isRemoved && !isMarked {
		// That host drops the leftover if its file no longer has the removed VM's entry.
		c.put(leftover, host, p.Name, last.Value)
	}
	text, err := config.EncodePair(p)
	// The entry may equal that of a removed VM, and must name this host as its writer even then.
	c.putAnew(filed, host, p.Name, string(text))
	c.fileNewerKeys(host, p)
	c.drop(removed, host, p.Name)
	c.drop(served, host, p.Name)
	return err
}

// checkWelcome returns why this host refuses an entry that is not in its file. The entry must have
// this host's address, and its bridges must exist. Unless this host is a spare, the VMs of its file
// must already use the entry's hosts and bridges.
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

// isFamiliar reports whether each host and each bridge of p is also used by a VM of this host's
// file.
func (h *Host) isFamiliar(p *config.Pair) bool {
	var hosts []config.PairNode
	var bridges []string
	for i := range h.File.Pairs {
		hosts, bridges = append(hosts, h.File.Pairs[i].Nodes...), append(bridges, h.File.Pairs[i].Bridges()...)
	}
	isStranger := func(n config.PairNode) bool {
		return !slices.ContainsFunc(hosts, func(o config.PairNode) bool { return o.Name == n.Name && o.Address == n.Address })
	}
	isOtherBridge := func(name string) bool { return name != hardware.TestBridge && !slices.Contains(bridges, name) }
	return !slices.ContainsFunc(p.Nodes, isStranger) && !slices.ContainsFunc(p.Bridges(), isOtherBridge)
}

// makeOwn gives an entry from the description this host's QEMU, environment and fencing. It checks
// the entry by the rules for all that comes from other hosts: see config.Config.MakeOwn.
func (h *Host) makeOwn(p *config.Pair, others []*config.Pair) error {
	spare := h.addAccepted()
	if spare.Spare.Bridge == "" {
		spare.Spare.QEMU, spare.Spare.Env = spare.OwnQEMU(), spare.OwnEnv()
	}
	spare.Pairs = nil // the QEMU program must not change with the file's first VM
	return spare.MakeOwn(p, others...)
}

// OwnImages returns the directory of images that is this host's alone, or "" if it has the usual
// one.
func (h *Host) OwnImages() string {
	if dir := h.imagesDir(); dir != defaultImages {
		return dir
	}
	return ""
}

// Place adapts a new VM's entry to this host, and checks it. The network cards get free taps. Paths
// in theirImages, the other host's OwnImages, move to this host's directory. others are the host's
// VMs.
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

// ListFiles returns pointers to the paths of an entry's unshared disks, UEFI variables and CD
// images.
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
