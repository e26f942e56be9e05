package settings

import "colod/coordinator/config"

// ListEntries returns the entries that any host has, as their VMs will be started. Hosts may share
// storage, and a spare keeps the images of a VM that it does not serve at present.
func (h *Host) ListEntries(d Description) (all []*config.Pair) {
	for _, name := range d.ListPairs() {
		for _, node := range d.ListHosts(name) {
			if p := d.readPair(node, name); p != nil {
				p, _ = layOver(p, d.listTargets(name), h.imagesDir()) // with the settings that fit
				all = append(all, p)
			}
		}
	}
	return all
}
