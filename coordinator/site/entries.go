package site

import "colod/coordinator/config"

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
