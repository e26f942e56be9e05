package driver

import "time"

// The clock of the operating system in the VM (the guest) does not advance while the VM is paused,
// as for a checkpoint. This file passes the sum of that lost time between the hosts (clock.Loss).
// d.speaking says that this host has the primary.

// TimeLost returns how far pauses have set the guest's clock back. primary is false, and lost is 0,
// unless the primary is on this host.
func (d *Driver) TimeLost() (lost time.Duration, primary bool) {
	if !d.speaking.Load() {
		return 0, false
	}
	return d.clock.Loss.Total(), true
}

// InheritTimeLost stores the TimeLost of the primary's host, so that this host can continue the sum
// after a takeover.
func (d *Driver) InheritTimeLost(lost time.Duration) {
	if !d.speaking.Load() {
		d.clock.Loss.Set(lost)
	}
}
