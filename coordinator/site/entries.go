package site

import "colod/coordinator/config"

// The description is the data that all hosts of the site share (description.go). It has each host's
// "entry" of each VM, which is the VM's configuration on that host. Settings, as from colod set,
// override the entries. A spare is a host that may run the secondary of a VM that does not list it.

// ListEntries returns every host's entry of every VM, with the settings of the VM's next start. A
// host needs the entries of other hosts to know which files are in use: hosts may share storage,
// and a spare keeps the images of a VM that it does not serve at present.
func (h *Host) ListEntries(d Description) (all []*config.Pair) {
	for _, name := range d.ListVMs() {
		for _, host := range d.ListHosts(name) {
			if p := d.readVM(host, name); p != nil {
				// Ignore settings that do not fit.
				p, _ = layOver(p, d.listTargets(name), h.imagesDir())
				all = append(all, p)
			}
		}
	}
	return all
}
