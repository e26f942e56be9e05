package cards

import "colod/coordinator/config"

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
// opened later needs that too, because it starts with the settings in w.VMConfig. The caller holds
// w.moment.
func (w *Network) passChanges() {
	if w.now != nil && w.changed != nil {
		w.now.Reconfigure(w.changed.Hold.Min.D(), w.changed.Hold.Max.D(), w.changed.Compared())
	}
}
