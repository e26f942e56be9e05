package driver

import (
	"colod/coordinator/host/machine"
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
)

// This file checks that this host has the same CD images as the primary's host, before it runs a
// secondary. The request for a secondary (pair.Prepare) has the size of each CD image, and in
// CDSamples a digest of its beginning.

// excuseCDs drops the digests from the request if this host has run the VM before, so that only the
// sizes of the CD images can refuse the secondary. It returns the difference that the comparison
// with the digests has shown, if any. The reason is cloud-init's seed images: if each host has
// built its own, they differ in their timestamps, and a VM that was protected with them must stay
// protected.
func (d *Driver) excuseCDs(from string, p *pair.Prepare) (difference string) {
	if len(p.CDSamples) == 0 || statedir.ReadWorking(d.stateDir, d.cfg.Name).Values == nil {
		return ""
	}
	difference = machine.OtherCDROM(d.cfg, p, d.host, from)
	p.CDSamples = nil
	return difference
}

// checkCDs returns why the CD images here differ from those of the primary's host, or "" if they do
// not. It begins to fetch missing images, so that a later request for a secondary succeeds. fetches
// reports that such a fetch is under way.
func (d *Driver) checkCDs(from string, p *pair.Prepare) (why string, fetches bool) {
	why = machine.OtherCDROM(d.cfg, p, d.host, from)
	if why == "" {
		return "", false
	}
	job, status, fetches := d.cds.Begin(d.cfg, p.CDROMs, d.network.API(from))
	if job != nil {
		d.watchers.Go(func() {
			if err := job(d.ctx); err == nil {
				d.loop.box.post(func() { d.say("the VM's CD images were copied from host " + from) })
			}
		})
	}
	if status == "" {
		return why + "; if the file was replaced there while the VM ran, also run colod reboot for the VM", false
	}
	return "host " + d.host + ": " + status, fetches
}
