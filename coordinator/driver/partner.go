package driver

import (
	"path/filepath"

	"colod/coordinator/pair"
	"colod/coordinator/statefile"
)

// The host that last had the VM's other copy gets the next one too. A person may have chosen it, and
// its images need the shortest copy. The note outlives the driver, which a restart of the VM may replace.
const partnerKind = "colod-partner-1"

func (d *Driver) partnerPath() string { return filepath.Join(d.state, "partner") }

// readPartner returns "" without a note. The order of the VM's hosts decides then.
func (d *Driver) readPartner() (name string) {
	_ = statefile.Read(d.partnerPath(), partnerKind, &name)
	return name
}

// notePartner is called on the loop, when the VM has become protected.
func (d *Driver) notePartner() {
	name := d.loop.machine.Partner()
	if name == d.partner {
		return
	}
	d.partner = name
	d.workers.disk.do(func() {
		if err := statefile.Write(d.partnerPath(), partnerKind, name); err != nil {
			d.log.Warn().Err(err).Msg("after a restart, another host may get the VM's secondary")
		}
	})
}

// awaitsPartner reports whether that host is connected, and has not yet noticed that the VM runs again.
func (d *Driver) awaitsPartner() bool {
	s := d.loop.machine.PeerStatus(d.partner)
	return s != nil && !s.Ready && s.Generation < d.loop.machine.Record().Generation && (s.State == pair.Stopped || s.State == pair.Idle)
}
