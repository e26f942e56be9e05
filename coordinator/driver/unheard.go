package driver

import (
	"fmt"

	"colod/coordinator/pair"
)

// unheard is the reason of a node without a copy whose primary does not answer it; "" if it does. Such a node can do nothing, and the
// machine's reason is of the time when it last heard of the guest.
func (v *view) unheard() string {
	rec := &v.record
	if v.state != pair.Standby || !rec.Exists() || rec.Ended || !v.down(rec.Speaker) {
		return ""
	}
	const cure = "if clients get no answer, start"
	switch {
	case rec.Standby == "":
		return fmt.Sprintf("host %s runs the VM and does not answer this host, which has no copy: %s that host", rec.Speaker, cure)
	case v.down(rec.Standby):
		return fmt.Sprintf("host %s runs the VM and host %s has the copy, and neither answers this host: %s one of these hosts", rec.Speaker, rec.Standby, cure)
	}
	return fmt.Sprintf("host %s runs the VM and does not answer this host; host %s has the copy", rec.Speaker, rec.Standby)
}

// down reports whether a node is another one of the pair, and not connected.
func (v *view) down(node string) bool {
	for i := range v.peers {
		if v.peers[i].Node == node {
			return !v.peers[i].Up
		}
	}
	return false
}
