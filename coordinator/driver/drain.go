package driver

import (
	"colod/coordinator/host/statedir"
	"colod/coordinator/pair"
)

// restoreDrain tells a new pair machine if its host is drained, which means that the host accepts
// no copy of a VM. That happens before any other host can ask this one for a secondary.
func (d *Driver) restoreDrain() {
	state, err := statedir.ReadDrain(d.stateDir)
	if err != nil {
		d.log.Error().Err(err).Msg("this host counts as not drained")
	}
	if state.Drained {
		d.post(pair.Ask{Op: pair.OpDrain, On: true})
	}
}
