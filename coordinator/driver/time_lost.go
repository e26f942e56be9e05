package driver

import "time"

// TimeLost is how far pauses have set the guest's clock back, if the primary is here.
func (d *Driver) TimeLost() (lost time.Duration, primary bool) {
	if !d.speaking.Load() {
		return 0, false
	}
	return d.clock.Loss.Total(), true
}

// InheritTimeLost takes the figure of the primary's node, to continue it after a takeover.
func (d *Driver) InheritTimeLost(lost time.Duration) {
	if !d.speaking.Load() {
		d.clock.Loss.Set(lost)
	}
}
