package driver

import (
	"fmt"

	"colod/coordinator/pair"
)

// This file words the VM's status for a host that has no copy of the VM, and has lost contact with
// the primary's host. A view is a copy of the pair machine's state (view.go). Its record is the
// ownership record, in which Ended says that the VM was shut down, deleted or released.

// explainLostPrimary returns the reason for the status of a host that has no copy of the VM, and
// cannot reach the primary's host. In any other case it returns "". Such a host can do nothing, and
// the pair machine's own reason dates from its last contact with the primary.
func (v *view) explainLostPrimary() string {
	rec := &v.record
	// In the state Ready, this host has no copy.
	if v.state != pair.Ready || !rec.Exists() || rec.Ended || !v.down(rec.Primary) {
		return ""
	}
	const cure = "if clients get no answer, start"
	switch {
	case rec.Secondary == "":
		return fmt.Sprintf("host %s runs the VM and does not answer this host, which has no copy: %s that host", rec.Primary, cure)
	case v.down(rec.Secondary):
		return fmt.Sprintf("host %s runs the VM and host %s has the copy, and neither answers this host: %s one of these hosts", rec.Primary, rec.Secondary, cure)
	}
	return fmt.Sprintf("host %s runs the VM and does not answer this host; host %s has the copy", rec.Primary, rec.Secondary)
}

// down reports whether a host is one of the VM's other hosts, and is not connected.
func (v *view) down(host string) bool {
	for i := range v.peers {
		if v.peers[i].Node == host {
			return !v.peers[i].Up
		}
	}
	return false
}
