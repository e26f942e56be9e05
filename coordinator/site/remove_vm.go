package site

import (
	"encoding/json"
	"slices"

	"colod/coordinator/config"
)

// This file records in the description that a VM was removed. Each host has its own Removal, so a
// host that was off carries it out later. roster/delete.go deletes the images. For the removal of a
// host, see remove_host.go.
//
// The description is the data that all hosts of the site share (description.go). It has each host's
// "entry" of a VM, which is the VM's configuration there. A spare is a host that runs a secondary
// of a VM that does not list it. A leftover is a removed VM's entry that is still in a host's
// colod.yaml, while a new VM has its name (given.go).

// Removal is what a host has to do for a VM that was removed.
type Removal struct {
	Images   bool              `json:"images,omitempty"` // the images are still to be deleted
	Disks    map[string]string `json:"disks,omitempty"`  // the settings that name the added disks
	Revision uint64            `json:"-"`
}

// Remove takes a VM from the hosts that describe it, from the hosts that its entries list, and from
// spares. It also drops the VM's settings. With images, each of these hosts deletes its images.
func (c *Change) Remove(vm string, images bool, spares []string) error {
	hosts := slices.Concat(c.ListHosts(vm), spares)
	for _, host := range c.ListHosts(vm) {
		if p := c.readVM(host, vm); p != nil {
			hosts = append(hosts, p.Peers(host)...)
		}
	}
	// hosts has nothing but the spares if no host has an entry of the VM.
	if len(hosts) == len(spares) {
		return refusef("the site has no VM %q", vm)
	}
	r := Removal{Images: images, Disks: values{}}
	for key, value := range c.listTargets(vm) {
		if isDiskPath(key) {
			r.Disks[key] = value
		}
	}
	text, err := json.Marshal(r)
	for _, host := range slices.DeleteFunc(hosts, c.IsRemoved) {
		c.put(removed, host, vm, string(text))
	}
	for _, kind := range []string{active, pending, once} {
		for key := range c.list(kind, vm) {
			c.drop(kind, vm, key)
		}
	}
	return err
}

// LiftRemoval lets a host serve a VM again. Images that the host has not deleted yet stay.
func (c *Change) LiftRemoval(host, vm string) {
	// If the host has an entry of a new VM, the leftover stays marked, or it would replace that
	// entry.
	if !slices.Contains(c.ListHosts(vm), host) {
		c.drop(leftover, host, vm)
	}
	c.drop(removed, host, vm)
}

// ListRemovals returns a host's removals, by VM.
func (d Description) ListRemovals(host string) map[string]Removal {
	all := map[string]Removal{}
	for vm := range d.list(removed, host) {
		e, _ := d.get(removed, host, vm)
		r := Removal{Revision: e.Revision}
		if json.Unmarshal([]byte(e.Value), &r) == nil {
			all[vm] = r
		}
	}
	return all
}

// awaitsCleaning reports whether a host still has to delete the images of a VM.
func (d Description) awaitsCleaning(host, vm string) bool { return d.ListRemovals(host)[vm].Images }

// MarkCleaned records that a host has dealt with the images of a removed VM.
func (c *Change) MarkCleaned(host, vm string, r Removal) {
	if e, is := c.get(removed, host, vm); is && e.Revision == r.Revision {
		c.put(removed, host, vm, "{}") // a Removal with nothing left to delete
	}
}

// AddDisks returns the last entry of a removed VM with the disks that were added to it.
func (h *Host) AddDisks(p *config.Pair, r Removal) *config.Pair {
	out, _ := layOver(p, r.Disks, h.imagesDir()) // an image that is not the VM's is left out
	return out
}
