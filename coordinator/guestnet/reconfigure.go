package guestnet

import (
	"time"

	"colod/compare"
	"colod/coordinator/config"
)

// reconfigurable is a data path whose comparison can change while it runs.
type reconfigurable interface {
	Reconfigure(holdMin, holdMax time.Duration, tolerances []compare.Tolerance)
}

// Reconfigure gives the data path of each card the comparison timeouts and the tolerances of p.
// It does not wait.
func (c *Cards) Reconfigure(p *config.Pair) {
	for _, w := range c.all {
		w.moment.Lock()
		w.changed = p
		w.passChanges()
		w.moment.Unlock()
	}
}

// passChanges gives the settings of the last Reconfigure to the data path. A data path that is
// opened later needs that too, because it starts with the settings in w.Pair. The caller holds
// w.moment.
func (w *Network) passChanges() {
	if data, ok := w.now.(reconfigurable); ok && w.changed != nil {
		data.Reconfigure(w.changed.Hold.Min.D(), w.changed.Hold.Max.D(), w.changed.Compared())
	}
}
