package site

import (
	"crypto/rand"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"

	"colod/coordinator/config"
	"colod/internal/util/lazyre"
)

// This file makes the pending settings that add a disk to a VM, or remove one. It also has what
// disks and network cards share. An "item" is a device's place in its list, such as disks[1]. The
// parameter hosts has the VM's values on each of its hosts: see listOnHosts.
//
// A pending setting takes effect at the VM's next start, and is active from then on. A device's
// "identity" is the key that tells it from the others: a disk's path, or a card's tap. If that key
// has a setting, a command has added or removed the device.

// removedItem is the setting of disks[N].path or networks[N].tap for a removed device. Only the
// last devices of a list can be removed, because settings, notes, snapshots and backups know a
// device by its place.
const removedItem = "(removed)"

var deviceItem = lazyre.New(`^(disks|networks)\[\d{1,2}\]$`)

// dropItem drops all settings of the device to which a key belongs.
func (c *Change) dropItem(kind, vm, key string) {
	item, _, _ := strings.Cut(key, ".")
	for key := range c.list(kind, vm) {
		if strings.HasPrefix(key, item+".") {
			c.drop(kind, vm, key)
		}
	}
}

// unsetItem takes back the pending addition or removal of a device.
func (c *Change) unsetItem(vm, item string) error {
	identity, _ := findIdentity(item)
	if _, waits := c.get(pending, vm, identity); !waits && isDiskPath(identity) {
		return refusef("%s is no pending disk. To take it from the VM, run colod disk remove %s --disk %s", item, vm, strings.Trim(item, "disk[]"))
	} else if !waits {
		return refusef("%s is no pending network card. To take it from the VM, run colod network remove %s", item, vm)
	}
	c.dropItem(pending, vm, item)
	return nil
}

// addDisk adds a pending disk after the VM's other disks, and returns the keys that it has set. The
// image's name has a random part, so that it is not the name of an existing file on any host.
func (c *Change) addDisk(vm, size string, hosts []values) ([]string, error) {
	bytes, err := config.ParseSize(size)
	if err != nil || vm == "" {
		return nil, errors.Join(err, checkNamed(vm))
	}
	number, err := countCommonDisks(vm, hosts)
	if err != nil {
		return nil, err
	}
	item := fmt.Sprintf("disks[%d]", number)
	if c.listTargets(vm)[item+".path"] == removedItem && c.isInFile(vm, item+".path") {
		first := "run colod config save and colod reload on each host"
		if _, waits := c.get(pending, vm, item+".path"); waits {
			first = fmt.Sprintf("run colod set %s --restart, and then colod config save and colod reload on each host", vm)
		}
		return nil, fmt.Errorf("the removed disk %d still has its place in colod.yaml: first %s", number, first)
	}
	c.put(pending, vm, item+".path", fmt.Sprintf("%s-disk%d-%s.qcow2", vm, number, strings.ToLower(rand.Text()[:6])))
	c.put(pending, vm, item+".size", bytes.String())
	return []string{item + ".path", item + ".size"}, nil
}

// removeDisk takes the last disk from a VM at its next start.
func (c *Change) removeDisk(vm string, number int, hosts []values) ([]string, error) {
	if err := checkNamed(vm); err != nil {
		return nil, err
	}
	switch count, err := countCommonDisks(vm, hosts); {
	case err != nil:
		return nil, err
	case number < 0 || number >= count:
		return nil, fmt.Errorf("%s has no disk %d: it has %d, counted from 0", vm, number, count)
	case number < count-1:
		return nil, fmt.Errorf("only the last disk can be removed, which is disk %d, because snapshots and backups know a disk by its place", count-1)
	}
	item := fmt.Sprintf("disks[%d]", number)
	c.dropItem(pending, vm, item)
	name, added := c.get(active, vm, item+".path")
	// The disk was removed at an earlier start, or it was only pending: no active setting and no
	// file has it.
	if added && name.Value == removedItem || !added && !c.isInFile(vm, item+".path") {
		return nil, nil // the VM does not have this disk now, so no removal is needed
	}
	// Without vm.kernel the VM boots from disk 0, unless a command has added that disk later.
	if number == 0 && hosts[0]["vm.kernel"] == "" && !added {
		return nil, fmt.Errorf("%s boots from disk 0, which is its only one", vm)
	}
	c.put(pending, vm, item+".path", removedItem)
	return []string{item + ".path"}, nil
}

// isInFile reports whether any host's file lists a device. identity is the key from findIdentity.
func (d Description) isInFile(vm, identity string) bool {
	return slices.ContainsFunc(d.ListHosts(vm), func(host string) bool { return d.readFile(host, vm)[identity] != "" })
}

// isRemoval reports whether a setting marks a device as removed.
func isRemoval(key, value string) bool {
	identity, _ := findIdentity(key)
	return key == identity && value == removedItem
}

// cutRemoved returns p and its settings without the devices that were removed.
func cutRemoved(p *config.Pair, settings values) (*config.Pair, values, error) {
	rest, out := maps.Clone(settings), *p
	var err error
	for _, key := range slices.Backward(sortKeys(settings)) {
		if !isRemoval(key, settings[key]) {
			continue
		}
		item, _, _ := strings.Cut(key, ".")
		maps.DeleteFunc(rest, func(key, _ string) bool { return strings.HasPrefix(key, item+".") })
		switch _, has := out.ListValues()[key]; {
		case !has: // the entry no longer lists the device
		case item == fmt.Sprintf("disks[%d]", len(out.Disks)-1):
			out.Disks = out.Disks[:len(out.Disks)-1]
		case item == fmt.Sprintf("networks[%d]", len(out.Networks)-1):
			out.Networks = out.Networks[:len(out.Networks)-1]
		default:
			err = fmt.Errorf("%s: the device is removed, and the one behind it is not", key)
		}
	}
	if len(out.Disks) == 0 {
		out.Disks = nil // as in a file without disks
	}
	if len(out.Networks) == 1 {
		out.Networks = nil // a single card is in out.Network alone
	}
	return &out, rest, err
}

// tidyRemoved drops all settings of a removed device once no file lists it.
func (c *Change) tidyRemoved(vm string) {
	for key, value := range c.list(active, vm) {
		if isRemoval(key, value) && !c.isInFile(vm, key) {
			c.dropItem(active, vm, key)
		}
	}
}

// countCommonDisks returns the number of a VM's disks, or an error if its hosts disagree.
func countCommonDisks(vm string, hosts []values) (int, error) {
	count := func(v values) (n int) {
		for key := range v {
			if isDiskPath(key) {
				n++
			}
		}
		return n
	}
	if slices.ContainsFunc(hosts, func(v values) bool { return count(v) != count(hosts[0]) }) {
		return 0, fmt.Errorf("the hosts' files give %s different numbers of disks: correct that first", vm)
	}
	return count(hosts[0]), nil
}

// ListAddedDisks returns the numbers of the disks of p that colod disk add has made. firstPending
// is the number of the first such disk that is still pending, or -1.
func ListAddedDisks(d Description, p *config.Pair) (numbers []int, firstPending int) {
	targets, firstPending := d.listTargets(p.Name), -1
	for i, disk := range p.Disks {
		key := fmt.Sprintf("disks[%d].path", i)
		if targets[key] == "" || !agrees(key, disk.Path, targets[key]) {
			continue
		}
		numbers = append(numbers, i)
		if _, waits := d.get(pending, p.Name, key); waits && firstPending < 0 {
			firstPending = i
		}
	}
	return numbers, firstPending
}

// LacksAddedDisk reports whether an entry lacks a disk that its VM has got by colod disk add.
func LacksAddedDisk(d Description, p *config.Pair) bool {
	has := p.ListValues()
	for key, name := range d.list(active, p.Name) {
		if isDiskPath(key) && name != removedItem && !agrees(key, has[key], name) {
			return true
		}
	}
	return false
}
