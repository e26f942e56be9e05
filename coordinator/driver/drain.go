package driver

import (
	"colod/coordinator/internal/statedir"
	"colod/coordinator/pair"
	"colod/internal/wiretext"
)

// restoreDrain tells a new machine that its host is drained, before any other host can ask it for a secondary.
func restoreDrain(d *Driver) {
	state, err := statedir.ReadDrain(d.stateDir)
	if err != nil {
		d.log.Error().Err(err).Msg("this host counts as not drained")
	}
	if state.Drained {
		d.post(pair.Ask{Op: wiretext.OpDrain, On: true})
	}
}
