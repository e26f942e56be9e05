package driver

import (
	"colod/compare"
	"colod/coordinator/config"
	"colod/coordinator/mode"
	"colod/coordinator/pair"
)

// requestCover asks for a checkpoint for output that waits, unless one under way will release it. That
// is so until its Cover, because only that begins the data path's next epoch. A loss may be later than
// the checkpoint's state. It is called on the loop.
func (d *Driver) requestCover(reason string) {
	if s := d.Sessions.present; s != nil && s.awaitsCover && reason != compare.ReasonLost.String() {
		return
	}
	d.step(pair.Tick{Now: d.loop.now()})
	d.step(pair.Diverged{Reason: reason})
}

// endsEpochsAtOutput reports whether nobody has chosen the epochs' length. Output then asks for a
// checkpoint as a difference does.
func endsEpochsAtOutput(p *config.Pair) bool {
	return p.Epoch.Interval.D() == mode.DefaultInterval && p.Epoch.LatencyBound == 0
}
