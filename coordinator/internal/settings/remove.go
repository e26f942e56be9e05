package settings

import (
	"encoding/json"
	"slices"

	"colod/coordinator/config"
)

// Removal is what a host has to do for a guest that was removed.
type Removal struct {
	Images   bool              `json:"images,omitempty"` // are still to be deleted
	Disks    map[string]string `json:"disks,omitempty"`  // the guest's settings, which name the added ones
	Revision uint64            `json:"-"`
}

// Remove takes a pair from all hosts that describe it or are in its list, and from the spares. With
// images, each of them deletes its images.
func (c *Change) Remove(pair string, images bool, spares []string) error {
	hosts := slices.Concat(c.ListHosts(pair), spares)
	for _, node := range c.ListHosts(pair) {
		if p := c.readPair(node, pair); p != nil {
			hosts = append(hosts, p.Peers(node)...)
		}
	}
	if len(hosts) == len(spares) {
		return refusef("the site has no VM %q", pair)
	}
	r := Removal{Images: images, Disks: values{}}
	for key, value := range c.listTargets(pair) {
		if isDiskPath(key) {
			r.Disks[key] = value
		}
	}
	text, err := json.Marshal(r)
	for _, node := range slices.DeleteFunc(hosts, c.IsRemoved) {
		c.put(removed, node, pair, string(text))
	}
	for _, kind := range []string{active, pending, once} {
		for key := range c.list(kind, pair) {
			c.drop(kind, pair, key)
		}
	}
	return err
}

// LiftRemoval lets a host serve a pair again. Images that it has not deleted yet stay.
func (c *Change) LiftRemoval(node, pair string) {
	if !slices.Contains(c.ListHosts(pair), node) { // or the leftover would take the place of a living VM's entry
		c.drop(leftover, node, pair)
	}
	c.drop(removed, node, pair)
}

// ListRemovals returns what a host has to do, by pair.
func (d Description) ListRemovals(node string) map[string]Removal {
	all := map[string]Removal{}
	for pair := range d.list(removed, node) {
		e, _ := d.get(removed, node, pair)
		r := Removal{Revision: e.Revision}
		if json.Unmarshal([]byte(e.Value), &r) == nil {
			all[pair] = r
		}
	}
	return all
}

// awaitsCleaning reports whether a host still has to delete the images of a pair.
func (d Description) awaitsCleaning(node, pair string) bool { return d.ListRemovals(node)[pair].Images }

// MarkCleaned records that a host has dealt with the images of a removed pair.
func (c *Change) MarkCleaned(node, pair string, r Removal) {
	if e, is := c.get(removed, node, pair); is && e.Revision == r.Revision {
		c.put(removed, node, pair, "{}")
	}
}

// AddDisks returns the last entry of a removed pair with the disks that were added to it.
func (h *Host) AddDisks(p *config.Pair, r Removal) *config.Pair {
	out, _ := layOver(p, r.Disks, h.imagesDir()) // an image that is not the guest's is left out
	return out
}
