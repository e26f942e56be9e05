package driver

import (
	"path/filepath"

	"colod/coordinator/pair"
	"colod/internal/util/statefile"
)

// The partner is the host that last had the VM's other copy. It is preferred for the next
// secondary, because a person may have chosen it, and because its images need the least copying.
// Its name is kept in a file of the kind partnerKind, because a restart of the VM may replace the
// driver.
const partnerKind = "colod-partner-1"

func (d *Driver) partnerPath() string { return filepath.Join(d.state, "partner") }

// readPartner returns the saved name of the partner, or "" if there is none. The order of the VM's
// hosts decides then.
func (d *Driver) readPartner() (name string) {
	_ = statefile.Read(d.partnerPath(), partnerKind, &name)
	return name
}

// notePartner saves the partner's name. It is called on the loop, when the VM has become protected.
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

// awaitsPartner reports whether the partner is connected, but is not yet ready after a restart of
// the VM: it has missed the VM's end, is still ending its QEMU, or has missed the start.
func (d *Driver) awaitsPartner() bool {
	s := d.loop.machine.PeerStatus(d.partner)
	if s == nil || s.Ready || s.HostEnds {
		return false
	}
	// The end and the start are two writes of the record. The loss of a secondary is only one.
	generation := d.loop.machine.Record().Generation
	hasMissedEnd := s.HasQEMU && s.Generation+1 < generation
	return hasMissedEnd || s.State == pair.Stopped || s.State == pair.Idle && s.Generation < generation
}
